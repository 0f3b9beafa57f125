/**
 * `tidelog start`: runs a broker until it receives a stop signal.
 *
 *     settings → log → storage, listeners → the ready line → … → a signal → finish, sync, exit 0
 *
 * On a fatal error the process logs one line and exits at once with that error's exit code. There is no graceful
 * shutdown, because no further write may be acknowledged.
 */

import { readFileSync } from 'node:fs'
import { flushCompileCache } from 'node:module'
import { exitCodes, fullDiskRemedy, isDiskFull, systemCode, TidelogError } from '../../base/errors.ts'
import { memoryLimit, setMemoryLimit } from '../../base/memory-budget.ts'
import { restartForSmallMemory } from '../../platform/allocator.ts'
import { lowestMemoryLimit } from '../../platform/cgroups.ts'
import { nodeClock } from '../../platform/clock.ts'
import { garbageCheck } from '../../platform/garbage.ts'
import { addressText } from '../../platform/sockets/address.ts'
import type { Discard } from '../../restore/stateless/entry.ts'
import type { Logger } from '../../server/logging/log.ts'
import type { ListenerEndpoints } from '../../server/open-listeners.ts'
import { isInImage, isSupervised } from '../../server/settings/environment.ts'
import { readSettings } from '../../server/settings/settings.ts'
import { settingsOfShard, shardPlaceIn } from '../../server/settings/shards.ts'
import type { Settings } from '../../server/settings/types.ts'
import type { Reopening } from '../../server/stateless.ts'
import { reportToParent } from '../shards/refusal.ts'
import { oneLine, say } from '../terminal/say.ts'
import { stopSignal } from '../terminal/stop-signal.ts'
import { version } from '../terminal/version.ts'
import { watchStart } from './overdue.ts'
import { tuneV8 } from './v8-flags.ts'

const garbageCheckMs = 25

/** Returns the exit code when the broker has stopped. */
export async function start(
  flags: ReadonlyMap<string, readonly string[]>,
  flagWarnings: readonly string[],
): Promise<number> {
  const shard = shardPlaceIn(process.env)
  const shards = shard?.peerPorts.length ?? 1
  const memoryLimitBytes = lowestMemoryLimit()
  setMemoryLimit(memoryLimitBytes / shards)
  restartForSmallMemory(memoryLimit())
  let given: ReturnType<typeof readSettings>
  try {
    const sources = { flags, environment: process.env, readFile: readFileSync, memoryLimitBytes, shards }
    const hasDisks = (flags.get('data-dir')?.length ?? 0) > 1
    given = hasDisks ? await (await import('../shards/disks.ts')).readSettingsWithDisks(sources) : readSettings(sources)
  } catch (error) {
    return refuse(error)
  }
  given.warnings.push(...flagWarnings)
  if (given.settings.shards > 1 && shard === null) {
    const { startShards } = await import('../shards/start.ts')
    return startShards(given.settings, given.warnings).catch(refuse)
  }
  const settings = shard === null ? given.settings : settingsOfShard(given.settings, shard)
  // In a shard, the parent process has already logged the warnings.
  const warnings = shard === null ? given.warnings : []
  if (memoryLimit() > 0) setInterval(garbageCheck(memoryLimit()), garbageCheckMs).unref()
  const stopped = stopSignal()
  // Startup may wait indefinitely for other nodes or for the object store, so a stop signal must abort it.
  const unwanted = new AbortController()
  stopped.then(() => unwanted.abort())
  const { openLog } = await import('../../server/logging/log.ts')
  const wholeLog = await openLog(settings.logLevel, process.stderr.isTTY)
  const log =
    shard === null
      ? wholeLog
      : wholeLog.child(settings.nodeId === null ? { shard: shard.index + 1 } : { node: settings.nodeId.nodeId })
  const onFatal = (error: unknown) => failFast(log, error)
  process.on('uncaughtException', onFatal)
  for (const warning of warnings) log.warn({ component: 'settings' }, warning)
  try {
    const { Server } = await import('../../server/server.ts')
    // The process that waited for the ready line may have exited. That must not stop the broker.
    process.stdout.on('error', () => undefined)
    // A stateless node that has to discard its data directory is closed and then reopened.
    for (let discard: Discard | null = null; ; ) {
      const discarded = Promise.withResolvers<Discard>()
      const over = new AbortController()
      discarded.promise.then(() => over.abort())
      const reopening: Reopening = { discard, onDiscard: discarded.resolve }
      const signal = AbortSignal.any([unwanted.signal, over.signal])
      try {
        const opening = Server.open({ settings, log, onFatal, signal, reopening })
        await using server = await watchStart(opening, stopped, nodeClock, () => giveUpStart(log))
        process.stdout.write(`tidelog ready ${listenersText(server.endpoints)} data=${settings.dataDir}\n`)
        log.info({ component: 'server', version: version() }, 'started')
        const url = consoleUrl(server.endpoints, settings)
        if (url !== null) log.info({ component: 'http' }, `the console is at ${url}`)
        keepCompiled()
        await Promise.race([stopped, discarded.promise])
        if (!over.signal.aborted) {
          // A shard does not wait, because its parent process would kill it meanwhile.
          const waitMs = shard === null ? settings.broker.settings.stopWaitMs : 0
          await Promise.race([server.waitToStop(waitMs, log), discarded.promise])
          log.info({ component: 'server', signal: await stopped }, 'stopping: finishing in-flight requests')
          await server.close()
          log.info({ component: 'server' }, 'stopped')
          return exitCodes.ok
        }
      } catch (error) {
        if (!over.signal.aborted) throw error
      }
      unwanted.signal.throwIfAborted()
      discard = await discarded.promise
    }
  } catch (error) {
    if (!unwanted.signal.aborted || error !== unwanted.signal.reason) return refuse(error)
    log.info({ component: 'server', signal: await stopped }, 'stopped before it was ready')
    return exitCodes.ok
  }
}

/** Example: `kafka=localhost:9092 text=localhost:9091`. Disabled listeners are left out. */
function listenersText(listeners: ListenerEndpoints): string {
  const { more, ...first } = listeners
  return Object.entries({ ...first, ...Object.fromEntries(more) })
    .flatMap(([name, address]) => (address === null ? [] : [`${name}=${addressText(address)}`]))
    .join(' ')
}

function consoleUrl({ http, kafka }: ListenerEndpoints, settings: Settings): string | null {
  if (http === null || settings.console === 'off') return null
  // A browser cannot open a wildcard address, and with TLS it needs a host name that the certificate lists. In both
  // cases, use the host that is advertised to Kafka clients.
  const isEverywhere = ['0.0.0.0', '::'].includes(http.host)
  const isAsKafka = isEverywhere || (settings.tls !== null && http.host === kafka.host)
  const host = (isAsKafka ? settings.advertise?.host : undefined) ?? (isEverywhere ? 'localhost' : http.host)
  return `${settings.tls === null ? 'http' : 'https'}://${addressText({ host, port: http.port })}/`
}

/**
 * Saves the compile cache once everything is loaded, to speed up the next start. Saving only at exit would lose it if
 * the process is killed.
 */
function keepCompiled(): void {
  setTimeout(() => {
    flushCompileCache()
    tuneV8(memoryLimit())
  }, 2_000).unref()
}

/** In the container image, this hint is appended to an error that mentions `--insecure-listen`. */
const triedOut =
  " To try it out, for this machine only: 'docker run -e TIDELOG_INSECURE_LISTEN=true -p 127.0.0.1:9092:9092 …'."

async function refuse(error: unknown): Promise<number> {
  const sentence = sentenceOf(error)
  const whole = isInImage(process.env) && sentence.includes('--insecure-listen') ? sentence + triedOut : sentence
  if (!(await reportToParent(whole))) say(whole)
  return exitCodeOf(error)
}

/**
 * Exits without finishing startup. That is safe: no client was served yet, and the next start recovers the data
 * directory as after a crash.
 */
function giveUpStart(log: Logger): never {
  log.info({ component: 'server' }, 'stopped before it was ready')
  process.exit(exitCodes.ok)
}

function failFast(log: Logger, thrown: unknown): never {
  // Report a full disk as an operational error, not as a bug, whichever step of startup ran into it.
  const isUnexplainedFull = isDiskFull(thrown) && !(thrown instanceof TidelogError)
  const error = isUnexplainedFull
    ? new TidelogError('DISK_FULL', `the disk is full; ${fullDiskRemedy(thrown)}, then start again`, thrown)
    : thrown
  const fields = { component: 'server', stack: error instanceof Error ? error.stack : undefined }
  const isOperating = error instanceof TidelogError
  log.fatal(isOperating ? { component: 'server', code: error.code } : fields, oneLine(sentenceOf(error)))
  process.exit(exitCodeOf(error))
}

/**
 * An operational error (`TidelogError`) says what failed, where, and what to do. Any other error is reported as a bug.
 */
function sentenceOf(error: unknown): string {
  if (!(error instanceof TidelogError)) {
    const text = error instanceof Error ? `${error.name}: ${error.message}` : String(error)
    return `stopped by an internal error (${text}); please report it with the log`
  }
  const cause = error.cause instanceof Error ? error.cause.message : ''
  const what = cause === '' || error.message.includes(cause) ? error.message : `${error.message} (${cause})`
  if (error.code !== 'DISK_FAILED') return what
  if (systemCode(error.cause) === 'ENOENT')
    return `${what}; files of the running broker were deleted or moved: if they were moved, put them back, then start again`
  return `${what}; acknowledged records are on disk, but no more can be written: check the disk, then start again`
}

/** EX_TEMPFAIL of sysexits.h. */
const tryAgainExitCode = 75

function exitCodeOf(error: unknown): number {
  // A killed broker keeps its data directory locked until its last disk writes finish, so ask the supervisor to retry
  // the start.
  const isLocked = error instanceof TidelogError && error.code === 'DATA_DIR_IN_USE'
  if (isLocked && isSupervised(process.env)) return tryAgainExitCode
  return error instanceof TidelogError ? error.exitCode : exitCodes.runtime
}
