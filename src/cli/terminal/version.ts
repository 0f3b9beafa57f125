/** The version that `--version` prints. */
export { version } from '../../platform/version.ts'
