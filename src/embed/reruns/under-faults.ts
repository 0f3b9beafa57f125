/** Runs a test once without a fault, and then once for each fault that it could have met (decision 144). */
import { EmbeddedBroker } from '../broker.ts'
import { shown, wrongOption, wrongUse } from '../failure.ts'
import { type BrokerStartOptions, checkNames, wholeOption } from '../options.ts'
import { defaultKinds, type FaultKind, faultKinds, faultNamePattern } from './fault-plan.ts'
import { type Run, runOnce, type Test } from './run.ts'
import { RunningBroker } from './running-broker.ts'

export interface UnderFaultsOptions {
  /**
   * The options of each run's new broker, which keeps its data in memory. Or, for an application that starts once, a running
   * broker: each run then begins with a reset to the data that this broker has now.
   */
  readonly broker?: BrokerStartOptions | EmbeddedBroker
  /** How many faults are tried at most, the earliest of each kind first. Defaults to 20. */
  readonly faultsMax?: number
  /** Tries only these kinds of faults. Defaults to all except `backlog-rebalance` and `second-member`. */
  readonly kinds?: readonly FaultKind[]
  /** The name of a fault, from an earlier failure. The test then runs only once, with that fault. */
  readonly replay?: string
  /** Fails a test that met no fault, and so has proved nothing. By default, that is a warning. */
  readonly requireFaults?: boolean
  /** How long one run may take. Defaults to 60 s. */
  readonly timeoutMs?: number
}

/** The names of faults, by what came of them. */
export interface FaultReport {
  /** The test met these faults, and passed. */
  readonly passed: string[]
  /** Their runs passed, but ended before the fault could happen. */
  readonly notMet: string[]
  /** The test failed once under each of these, and not again. */
  readonly notRepeated: string[]
  /** Whether more faults were possible than `faultsMax`. */
  readonly isLimited: boolean
}

export interface RerunFailure {
  readonly error: unknown
  /** Null if the test fails without a fault. */
  readonly fault: string | null
  /** Empty if the first run has failed. */
  readonly explanation: string
}

interface Reruns {
  readonly report: FaultReport
  readonly warnings: readonly string[]
  readonly failure: RerunFailure | null
}

const optionNames = new Set([
  'broker',
  'faultsMax',
  'kinds',
  'replay',
  'requireFaults',
  'timeoutMs',
] satisfies (keyof UnderFaultsOptions)[])
/** A failure counts as chance after this many repeats have met its fault and passed. */
const passesMax = 2
/** Also counts the repeats that miss the fault. */
const repeatsMax = 10
const fixedKeys = 'Give records fixed keys, so that they go to the same partitions in each run.'
const neverAgain = ` No repeat met this fault, and all of them passed. ${fixedKeys}`
const noneWasPossible =
  "No fault was possible, so the reruns prove nothing. No client wrote or read enough records at the broker of the run. Check that the clients' bootstrap address is that broker's."
const tooEarly =
  "The broker withheld records to prepare a fault, which waits for the consumer's next heartbeat. The test failed before the fault happened, so it may not wait long enough. Give each wait 30 seconds."
const noFault = 'The test failed in a run that met no fault, so no fault is to blame.'
const keptState =
  'The test passed once, and failed when it ran again without a fault. Each run must clear the state of the application.'

/**
 * Calls `test` with a new broker, and again with a new broker for each fault that Kafka's contract allows at the records of
 * that run. Each run must build its own application state, and stop its clients, unless `broker` is a running broker.
 *
 * Rejects with the test's own error. Its message then also says what happened, and its `fault` is the name for `replay`.
 */
export async function underFaults(test: Test, options: UnderFaultsOptions = {}): Promise<FaultReport> {
  if (typeof test !== 'function') throw wrongUse(`underFaults needs a function, not ${shown(test)}.`)
  const { report, warnings, failure } = await rerun(test, options)
  for (const warning of warnings) process.emitWarning(warning, 'TidelogWarning')
  if (failure !== null) throw explained(failure)
  return report
}

function warningsOf({ notMet, notRepeated }: FaultReport): string[] {
  return [
    notMet.length > 0 &&
      `These faults were not tried, because their runs never met them: ${notMet.join(', ')}. ${fixedKeys}`,
    notRepeated.length > 0 && `The test failed once, and not again, under these faults: ${notRepeated.join(', ')}.`,
  ].filter(warning => warning !== false)
}

export async function rerun(test: Test, options: UnderFaultsOptions): Promise<Reruns> {
  const { broker, faultsMax, kinds, replay, requireFaults, timeoutMs } = checked(options)
  const source = broker instanceof EmbeddedBroker ? new RunningBroker(broker) : broker
  using running = source instanceof RunningBroker ? source : null
  const isRunning = running !== null
  const run = (fault: string | null) => runOnce(test, { broker: source, fault, faultsMax: faultsMax + 1, timeoutMs })
  const report = { passed: [] as string[], notMet: [] as string[], notRepeated: [] as string[], isLimited: false }
  const blame = (failing: Run, fault: string | null, explanation = explanationOf(failing, fault)) => ({
    report,
    warnings: warningsOf(report),
    failure: { error: failing.failed?.error, fault: failing.plan.hasInterfered ? fault : null, explanation },
  })
  let clean = replay === undefined ? await run(null) : null
  if (clean?.failed) return blame(clean, null, '')
  // An application that starts once carries damage into later runs, so its control run must come before the faults.
  if (clean !== null && isRunning) clean = await run(null)
  if (clean?.failed) return blame(clean, null, keptState)
  const faults = clean?.plan.possible(kinds) ?? [replay as string]
  report.isLimited = faults.length > faultsMax
  let latestMet: string | null = null
  for (const fault of faults.slice(0, faultsMax)) {
    const first = await run(fault)
    if (first.plan.sentence !== null) latestMet = fault
    if (first.failed === null) {
      report[first.plan.sentence === null ? 'notMet' : 'passed'].push(fault)
      continue
    }
    if (!first.plan.hasInterfered) {
      if (!isRunning || latestMet === null || (await run(null)).failed === null) return blame(first, null)
      const explanation = `The test failed in two runs that met no fault. The application may not have recovered from the earlier fault '${latestMet}'.`
      return blame(first, null, explanation)
    }
    if (clean === null) return blame(first, fault)
    const { again, passes } = await repeat(() => run(fault))
    if (again !== null) {
      const control = again.plan.hasInterfered || isRunning ? await run(null) : again
      if (control.failed === null) return blame(again, fault)
      const lasting = ' The test then also failed without a fault, so the application has not recovered.'
      return isRunning ? blame(first, fault, explanationOf(first, fault, lasting)) : blame(control, fault)
    }
    if (passes === 0) return blame(first, fault, explanationOf(first, fault, neverAgain))
    report.notRepeated.push(fault)
  }
  const warnings = warningsOf(report)
  if (faults.length === 0) warnings.push(noneWasPossible)
  if (!requireFaults || report.passed.length + report.notRepeated.length > 0) return { report, warnings, failure: null }
  const explanation = warnings.join(' ')
  return { report, warnings: [], failure: { error: wrongUse(explanation), fault: null, explanation } }
}

/** Repeats a run until it fails `again`. A repeat that misses the fault says nothing about it, and is not among the `passes`. */
async function repeat(run: () => Promise<Run>): Promise<{ again: Run | null; passes: number }> {
  let passes = 0
  for (let left = repeatsMax; left > 0 && passes < passesMax; left--) {
    const again = await run()
    if (again.failed !== null) return { again, passes }
    if (again.plan.sentence !== null) passes++
  }
  return { again: null, passes }
}

function explanationOf({ plan: { sentence, hasWithheld }, failed }: Run, fault: string | null, sequel = ''): string {
  const replay = `${sequel} To run only this fault, set replay to '${fault}'.`
  if (sentence === null) return hasWithheld ? tooEarly + replay : noFault
  const { code, name } = Object(failed?.error)
  const timeout = ' The test then timed out: it hangs after this fault, or does not wait long enough.'
  return `${sentence}${code === 'TIMED_OUT' || name === 'TimeoutError' ? timeout : ''}${replay}`
}

/** Test runners print the stack, which begins with the message. */
function explained({ error, fault, explanation }: RerunFailure): unknown {
  if (explanation === '') return error
  const own = typeof error === 'object' && error !== null && 'message' in error && Object.isExtensible(error)
  const target = (own ? error : new Error(String(error), { cause: error })) as Error
  const message = target.message === explanation ? explanation : `${target.message.trimEnd()}\n\n${explanation}\n`
  const stack = target.stack?.replace(target.message, () => message)
  for (const [name, value] of Object.entries({ message, stack, fault }))
    Object.defineProperty(target, name, { value, writable: true, configurable: true })
  return target
}

function checked(options: UnderFaultsOptions) {
  checkNames(options, optionNames, 'underFaults')
  const {
    broker = {},
    faultsMax = 20,
    kinds = defaultKinds,
    replay,
    requireFaults = false,
    timeoutMs = 60_000,
  } = options
  if (typeof broker !== 'object' || broker === null)
    throw wrongOption(`broker must be the options of a broker, or a running broker, not ${shown(broker)}.`)
  if ('brokers' in broker)
    throw wrongOption('Reruns need a single broker, so they take neither a cluster nor the option brokers.')
  if (!(broker instanceof EmbeddedBroker) && (broker.storage ?? 'memory') !== 'memory')
    throw wrongOption("Each run needs a new broker, so storage must be 'memory'.")
  if (!Array.isArray(kinds) || kinds.some(kind => !faultKinds.includes(kind)))
    throw wrongOption(`kinds must be a list of these: ${faultKinds.join(', ')}.`)
  if (replay !== undefined && !faultNamePattern.test(replay))
    throw wrongOption(`replay must be the name of a fault, such as 'refusal/topic1/record1', not ${shown(replay)}.`)
  if (typeof requireFaults !== 'boolean')
    throw wrongOption(`requireFaults must be true or false, not ${shown(requireFaults)}.`)
  wholeOption('faultsMax', faultsMax, 1, 1000)
  wholeOption('timeoutMs', timeoutMs, 1, 2 ** 31 - 1)
  return { broker, faultsMax, kinds, replay, requireFaults, timeoutMs }
}
