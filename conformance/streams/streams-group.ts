/**
 * Two instances of the Streams program in a streams group (KIP-1071), each with two threads. The broker creates the internal topics and
 * assigns active and standby tasks. Instances and the broker are killed while records flow, and every count must come out once.
 */
import { join } from 'node:path'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { eventually } from '../../test/support/waiting.ts'
import { Unsupported } from '../harness/agent.ts'
import { Difference, same } from '../harness/expect.ts'
import type { CheckContext } from '../harness/language.ts'
import { JavaProgram } from '../java/program.ts'
import { connectToCoordinator } from '../scenarios/coordinator.ts'
import { serves } from '../scenarios/served.ts'
import { Feed, PARTITIONS } from './count.ts'

const LINES = 150
const SETTLED_MS = 90_000
const THREADS = 2
const GROUP_RESOURCE = 32

const groupConfigs = {
  'streams.session.timeout.ms': '10000',
  'streams.heartbeat.interval.ms': '1000',
  'streams.num.standby.replicas': '1',
}

export async function countInStreamsGroup(context: CheckContext, args: readonly string[]): Promise<void> {
  const { broker, bootstrap } = context
  if (!(await serves(broker, apis.streamsGroupHeartbeat))) throw new Unsupported('the broker has no streams groups')
  const group = context.unique('streams-group')
  const feed = await Feed.open(context, group)
  await configure(context, group)
  await using dir = await tempDir()
  await using programs = new AsyncDisposableStack()
  const running = new Map<string, JavaProgram>()
  // Nothing listens at `application.server`: the instances only tell each other the address.
  const start = (name: string) => {
    const configs = ['group.protocol=streams', `application.server=${name}.invalid:1`]
    running.set(name, programs.use(new JavaProgram([...args, bootstrap, group, join(dir.path, name), ...configs])))
  }
  const kill = async (name: string) => {
    await running.get(name)?.kill()
    running.delete(name)
  }
  const output = () => [...running].map(([name, program]) => `--- ${name}\n${program.output}`).join('\n')
  const until = (what: string, probe: () => Promise<boolean> | boolean) =>
    eventually(SETTLED_MS, what, () => context.signal.throwIfAborted() ?? probe(), 300).catch(error => {
      throw new Difference(`${String(error)}\n${output()}`)
    })
  const settled = async () => {
    await until('that the tasks are spread and every instance knows where', () => isSettled(context, group, running))
    await feed.counted(output)
  }

  start('a')
  start('b')
  await feed.lines(LINES)
  await settled()

  for (let slice = 0; slice < 10; slice++) {
    await feed.lines(LINES / 5)
    if (slice === 6) await kill('a')
  }
  await settled()

  start('a')
  await feed.lines(LINES)
  await broker.restart?.()
  await settled()

  // The new coordinator must time out members that it knows only from the log.
  await feed.lines(LINES)
  await Promise.all([kill('b'), broker.restart?.()])
  start('b')
  await settled()

  await feed.fail()
  await until('that all instances shut down', () =>
    [...running.values()].every(program => lastAnswerOf(program).startsWith('ERROR')),
  )
}

async function configure({ broker }: CheckContext, group: string): Promise<void> {
  await using client = await KafkaClient.connect(broker.port, broker.host)
  const configs = Object.entries(groupConfigs).map(([name, value]) => ({ name, value, configOperation: 0 }))
  const resources = [{ resourceType: GROUP_RESOURCE, resourceName: group, configs }]
  const { responses } = await client.call(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
  const [{ errorCode, errorMessage }] = responses as [(typeof responses)[number]]
  same(`the result of setting the group's configs (${errorMessage})`, kafkaErrorName(errorCode), 'NONE')
}

/** Whether the group is stable with exactly the running instances, and each of them would route queries as the broker assigned. */
async function isSettled(context: CheckContext, groupId: string, running: ReadonlyMap<string, JavaProgram>) {
  const group = await describe(context, groupId)
  if (group?.groupState !== 'Stable' || group.members.length !== running.size * THREADS) return false
  const subtopologies = group.topology?.subtopologies ?? []
  const tasksOf = (name: string, role: 'activeTasks' | 'standbyTasks', subtopology?: string) =>
    group.members
      .filter(({ userEndpoint }) => userEndpoint?.host === `${name}.invalid`)
      .flatMap(({ assignment }) => assignment[role])
      .filter(({ subtopologyId }) => subtopology === undefined || subtopologyId === subtopology)
      .flatMap(({ subtopologyId, partitions }) =>
        partitions.map(each => (subtopology ? each : `${subtopologyId}_${each}`)),
      )
      .sort()
  const names = [...running.keys()].sort()
  if (names.some(name => tasksOf(name, 'activeTasks').length === 0)) return false

  const all = subtopologies.flatMap(({ subtopologyId }) =>
    Array.from({ length: PARTITIONS }, (_, partition) => `${subtopologyId}_${partition}`),
  )
  same('the number of repartition topics', subtopologies.flatMap(each => each.repartitionSourceTopics).length, 1)
  same('the active tasks', names.flatMap(name => tasksOf(name, 'activeTasks')).sort(), all.sort())
  // All tasks have state. With one standby each, every one of two instances has each task once.
  for (const name of names) {
    same(`the tasks of ${name}`, [...tasksOf(name, 'activeTasks'), ...tasksOf(name, 'standbyTasks')].sort(), all)
  }

  const first = subtopologies.find(({ sourceTopics }) => sourceTopics.length > 0)?.subtopologyId
  const hosts = names.map(
    name => `${name}.invalid[${tasksOf(name, 'activeTasks', first)}][${tasksOf(name, 'standbyTasks', first)}]`,
  )
  const answers = [...running.values()].map(lastAnswerOf)
  // Apache Kafka lists an endpoint once for each thread, and the client keeps only the last of them.
  if (context.broker.kind !== 'tidelog') return answers.every(answer => /^RUNNING \w/.test(answer))
  return answers.every(answer => answer === `RUNNING ${hosts.join(' ')}`)
}

/** Asks the program for its state and hosts, and returns its answer to an earlier question. */
function lastAnswerOf(program: JavaProgram): string {
  program.tell('hosts')
  return program.output.split('\n').findLast(line => /^[A-Z_]+ (\w\.invalid|$)/.test(line)) ?? ''
}

/** Null while the coordinator is not available. */
async function describe({ broker }: CheckContext, groupId: string) {
  await using client = await connectToCoordinator(broker, groupId)
  if (client === null) return null
  const { groups } = await client.call(apis.streamsGroupDescribe, 0, { groupIds: [groupId] })
  return groups[0]?.errorCode === 0 ? groups[0] : null
}
