/**
 * `tidelog apply`: reads the file, plans and checks every change, and only then makes them. It keeps no state, so the
 * next run finishes an interrupted one (decision 120).
 */

import { dirname } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { exitCodes } from '../../base/errors.ts'
import { retrying } from '../../io/waits.ts'
import { readBytes } from '../client/client-tls.ts'
import { type ClusterConnection, withCluster } from '../client/connection.ts'
import { clock } from '../client/kafka-client.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, note, printable, show } from '../terminal/output.ts'
import { planAcls } from './acls.ts'
import { readWanted, type Wanted } from './file.ts'
import { type Change, classified, isPassing, Plan, type Problem, type Step } from './plan.ts'
import { planQuotas } from './quotas.ts'
import type { Risk } from './risks.ts'
import { planTopics } from './topics.ts'
import { planUsers } from './users.ts'

interface ApplyFlags extends BrokerFlags, OutputFlags {
  readonly dryRun?: boolean
  readonly allow?: readonly (readonly Risk[])[]
  readonly wait?: number
}

const againMs = 1_000

export async function applyFile(path: string, flags: ApplyFlags): Promise<void> {
  const { brokers, dryRun = false, wait = 0 } = flags
  const allowed = flags.allow?.flat() ?? []
  const place = path === '-' ? 'standard input' : path
  const wanted = await readWanted(
    path === '-' ? await buffer(process.stdin) : readBytes(path),
    dirname(path),
    process.env,
  )
  const done: Change[] = []
  let planned: readonly Change[] = []
  let failure: CliError | null = null
  try {
    refuse(place, wanted.problems)
    await retryStep(wait, async () => {
      const { steps, problems, refused } = await withCluster(brokers, cluster => planAll(cluster, wanted, allowed))
      const changes = steps.flatMap(step => step.changes)
      if (problems.length === 0) planned = changes
      refuse(place, [...problems, ...[...changes, ...refused].flatMap(change => unlessAllowed(change, allowed))])
      if (!dryRun) await runSteps(brokers, steps, done)
    })
  } catch (error) {
    failure = classified(error)
  }
  // A reader that closes the pipe must not stop the changes, nor hide a failure.
  await showChanges(dryRun ? planned : done, flags).catch(error => failure ?? Promise.reject(error))
  if (failure !== null) throw failure
  if (planned.length + done.length === 0) note(`the cluster already matches ${place}`)
  else
    note(
      dryRun
        ? `${counted(planned.length, 'change')} planned; nothing was changed`
        : `${counted(done.length, 'change')} made`,
    )
}

/** Quotas precede the users that they limit. ACLs come last, because a cluster without users refuses them. */
async function planAll(
  cluster: ClusterConnection,
  { topics, quotas, users, acls }: Wanted,
  allowed: readonly Risk[],
): Promise<Plan> {
  const plan = new Plan()
  if (topics[0]) await plan.check(topics[0].line, 'topics', () => planTopics(plan, cluster, topics))
  if (quotas[0]) await plan.check(quotas[0].line, 'quotas', () => planQuotas(plan, cluster, quotas))
  if (users[0])
    await plan.check(users[0].line, 'users', () => planUsers(plan, cluster, users, allowed.includes('password-change')))
  if (acls[0]) await plan.check(acls[0].line, 'ACLs', () => planAcls(plan, cluster, acls, users.length > 0))
  return plan
}

/** Reports a risky change that is not allowed. The Helm chart matches "this needs --allow" before an upgrade. */
function unlessAllowed(change: Change, allowed: readonly Risk[]): Problem[] {
  const { line, needs } = change
  if (needs === null || allowed.includes(needs)) return []
  return [{ line, message: `${textOf(change)}; this needs --allow ${needs}`, exitCode: exitCodes.runtime }]
}

function refuse(place: string, problems: readonly Problem[]): void {
  const lines = problems
    .toSorted((a, b) => a.line - b.line)
    .map(({ line, message }) => printable(`${place}, line ${line}: ${message}`))
  if (lines[0] === undefined) return
  const lasting = problems.find(problem => !isPassing(problem))
  if (lasting === undefined) throw new CliError(exitCodes.unhealthy, lines[0])
  for (const line of lines) note(line)
  throw new CliError(
    lasting.exitCode ?? exitCodes.usage,
    `${place} was not applied: ${counted(lines.length, 'problem')}`,
  )
}

async function runSteps(brokers: string, steps: readonly Step[], done: Change[]): Promise<void> {
  const runTogether = async (cluster: ClusterConnection, some: readonly Step[]) => {
    const byName = Map.groupBy(some, ({ changes }) => changes[0]?.name)
    const runs = [...byName.values()].map(async ofName => {
      for (const step of ofName) {
        await step.run(cluster)
        left.delete(step)
      }
    })
    const results = await Promise.allSettled(runs)
    for (const step of some) if (!left.has(step)) done.push(...step.changes)
    for (const run of results) if (run.status === 'rejected') throw run.reason
  }
  const isNewTopic = ({ changes: [change] }: Step) => change?.kind === 'topic' && change.action === 'create'
  const left = new Set([...steps.filter(isNewTopic), ...steps])
  const keyOf = (step: Step) => (step.batch === undefined ? step : `${isNewTopic(step)} ${step.batch}`)
  try {
    while (left.size > 0) {
      await withCluster(brokers, async cluster => {
        for (const some of Map.groupBy(left, keyOf).values()) {
          await runTogether(cluster, some)
          if (some[0]?.endsConnection) break
        }
      })
    }
  } catch (error) {
    const { line, kind, name } = [...left][0]?.changes[0] ?? {}
    const { exitCode, message } = classified(error, `${kind} ${name}`)
    throw new CliError(
      exitCode,
      `stopped at line ${line}, after ${counted(done.length, 'change')}: ${message}; the next run continues there`,
    )
  }
}

function retryStep(waitMs: number, work: () => Promise<void>): Promise<void> {
  const endMs = performance.now() + waitMs
  let said = ''
  const mayRetry = (error: unknown) => {
    const failure = classified(error)
    if (!isPassing(failure) || performance.now() >= endMs) throw failure
    if (failure.message !== said) note(`waiting: ${failure.message}`)
    said = failure.message
    return true
  }
  return retrying(clock, { gapMs: againMs, mayRetry }, work)
}

const textOf = ({ kind, name, detail }: Change) => `${kind} ${name}${detail && `: ${detail}`}`

function showChanges(changes: readonly Change[], { output }: OutputFlags): Promise<void> {
  return show(output, {
    data: changes.map(change => ({ ...change })),
    names: () => [...new Set(changes.map(({ kind, name }) => `${kind}/${name}`))],
    table: () =>
      changes.map(change => `${change.action === 'create' ? '+' : '~'} ${printable(textOf(change))}\n`).join(''),
  })
}
