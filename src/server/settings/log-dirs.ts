/**
 * Decides whether Kafka's `log.dirs` becomes the data directory. In a file or compose file that was written for Kafka,
 * it names the volume, and records in any other folder would go with the container.
 */
import { join, resolve } from 'node:path'
import { systemCode } from '../../base/errors.ts'
import { mountInfoPath, mountOf } from '../../platform/disk/mounts.ts'
import { isInImage } from './environment.ts'
import type { Findings, GivenSetting } from './given-setting.ts'
import { defaultDataDir } from './option-list.ts'

interface LogDirsSources {
  readonly environment: Readonly<Record<string, string | undefined>>
  readonly readFile: (path: string) => Uint8Array
}

/** In `deploy/image/tidelog.conf`. The operator has not chosen it. */
const imageDataDir = '/var/lib/tidelog'
/** The system empties /tmp, so nobody means to keep records in the paths of Kafka's sample files. */
const samplePath = /^\/tmp\/(kafka|kraft-[a-z]+)-logs[^/]*$/

export const isLogDirs = ({ name }: GivenSetting): boolean => name === 'log.dirs' || name === 'log.dir'

/**
 * Returns a `data-dir` setting if `log.dirs` applies, and otherwise adds the reason to the findings. `stronger` has the
 * variables and then the flags.
 */
export function dataDirFromLogDirs(
  file: readonly GivenSetting[],
  stronger: readonly GivenSetting[],
  { environment, readFile }: LogDirsSources,
  { errors, warnings }: Findings,
): GivenSetting[] {
  const settings = [...file, ...stronger]
  const find = (name: string) => settings.findLast(setting => setting.name === name && setting.text.trim() !== '')
  const given = find('log.dirs') ?? find('log.dir')
  if (given === undefined) return []
  const { place } = given
  const inImage = isInImage(environment)
  const own = find('data-dir')
  const dataDir = own?.text ?? defaultDataDir
  const paths = given.text.split(',').flatMap(path => (path.trim() === '' ? [] : [resolve(path.trim())]))
  const [path, ...more] = new Set(paths)
  if (path === undefined || (path === resolve(dataDir) && more.length === 0)) return []
  const passOver = (reason: string) => {
    warnings.push(`${place}: not used, because ${reason}; this broker keeps its data in ${dataDir}`)
    return []
  }
  const isOfImage = inImage && dataDir === imageDataDir && file.some(setting => setting === own)
  if (own !== undefined && !isOfImage) return passOver('--data-dir is set')
  const isUsed = paths.some(each => errorOf(join(each, 'identity'), readFile) === null)
  if (mayHaveData(dataDir, readFile)) {
    if (!isUsed) return passOver('an existing broker does not move')
    errors.push(`${place}: both ${given.text} and ${dataDir} have a broker's data; choose one with --data-dir.`)
    return []
  }
  if (!isUsed && inImage && !paths.some(each => isOnVolume(each, readFile)))
    return passOver('it is on no mounted volume')
  if (!isUsed && !inImage && paths.every(each => samplePath.test(each))) return passOver("it is Kafka's sample path")
  if (more.length === 0) return [{ name: 'data-dir', text: path, place }]
  errors.push(`${place}: a node has one data directory; name one, or repeat --data-dir to run a node for each disk.`)
  return []
}

/** True also for a directory that is incomplete or unreadable, which the start then reports. */
function mayHaveData(dataDir: string, readFile: LogDirsSources['readFile']): boolean {
  return ['identity', 'journal', 'topics', 'metadata'].some(name => errorOf(join(dataDir, name), readFile) !== 'ENOENT')
}

function errorOf(path: string, readFile: LogDirsSources['readFile']): string | null {
  try {
    readFile(path)
    return null
  } catch (error) {
    return systemCode(error) ?? 'unknown'
  }
}

/** A container with a read-only root often has scratch space mounted at /tmp. */
function isOnVolume(path: string, readFile: LogDirsSources['readFile']): boolean {
  if (errorOf(mountInfoPath, readFile) !== null) return false
  const { mountPoint, type } = mountOf(Buffer.from(readFile(mountInfoPath)).toString(), path)
  return !['', '/', '/tmp'].includes(mountPoint) && type !== 'tmpfs'
}
