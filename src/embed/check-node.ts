/**
 * Imported before everything else, so that a Node.js version that is too old, or a bundler, gives a clear error
 * instead of failing at the first missing feature.
 */
import { TidelogError } from '../base/errors.ts'

/** Must match `engines` in package.json. */
const needed = { major: 22, minor: 22 }

const { node } = process.versions
const [major = 0, minor = 0] = node.split('.').map(Number)
if (major < needed.major || (major === needed.major && minor < needed.minor)) {
  throw new TidelogError('CONFIG', `tidelog needs Node ${needed.major}.${needed.minor} or newer, this is ${node}.`)
}

if (isBundled()) {
  throw new TidelogError(
    'CONFIG',
    "The broker cannot run from a bundle: keep tidelog external, as with esbuild's --external:tidelog.",
  )
}

/** This module is a file of its own in `dist/`. In a program's bundle, the broker would not find its threads and codecs. */
function isBundled(): boolean {
  try {
    return !import.meta.url.includes('/check-node')
  } catch {
    // A bundle of the other module format has no URL.
    return true
  }
}
