/** Three real nodes whose leaders move while none of them stops, and what the producers of `js-producers.ts` must see of that: nothing. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { ask, json } from './http.ts'
import { lineOf, type Producers, smallInternalTopics, topic } from './js-producers.ts'
import { Machines } from './machines.ts'

interface Segments {
  readonly partitions: readonly { readonly segments: readonly { readonly writer: number }[] }[]
}

const stallLine = /node \d+ is down|it was silent for \d+ ms|this node is cut off from other nodes/

export const secretFlags = (dir: string) => ['--cluster-secret-file', join(dir, 'secret')]

export async function startNodes(dir: string, set: Record<string, string> = {}): Promise<Machines> {
  await writeFile(join(dir, 'secret'), 'a secret of sixteen bytes and more\n')
  return await Machines.start({
    dir,
    canBeCut: false,
    set: { ...smallInternalTopics, ...set },
    flags: secretFlags(dir),
  })
}

/** For each partition, the leader of each of its segments. */
export async function leaderHistory(cluster: Machines): Promise<number[][]> {
  const { partitions } = await json<Segments>(cluster.node(1).httpPort, `/api/v1/topics/${topic}/segments`)
  return partitions.map(({ segments }) => segments.map(({ writer }) => writer))
}

export async function countMoves(cluster: Machines): Promise<number> {
  const history = await leaderHistory(cluster)
  return history.flatMap(leaders => leaders.filter((leader, at) => leader !== (leaders[at - 1] ?? leader))).length
}

export async function countForwarded({ nodes }: Machines): Promise<number> {
  const pages = await Promise.all(nodes.map(({ httpPort }) => ask(httpPort, '/metrics')))
  const samples = pages.flatMap(({ text }) => [...text.matchAll(/^tidelog_forwarded_batches_total\S* (\d+)$/gm)])
  return samples.reduce((sum, [, count]) => sum + Number(count), 0)
}

/** Stops the producers, and returns a line for each that lost, doubled or reordered a record, or had an error. */
export async function faultsOf(t: TestContext, cluster: Machines, producers: Producers): Promise<string[]> {
  const outcomes = [...(await producers.outcomes(cluster.node(1).port))]
  t.diagnostic(`${await countMoves(cluster)} moves, ${await countForwarded(cluster)} forwarded batches`)
  for (const [name, outcome] of outcomes) t.diagnostic(lineOf(name, outcome))
  return outcomes
    .filter(([, { lost, doubled, reordered, failed }]) => lost + doubled + reordered + failed.length > 0)
    .map(([name, outcome]) => lineOf(name, outcome))
}

export async function assertUnnoticed(t: TestContext, cluster: Machines, producers: Producers): Promise<void> {
  await producers.progress()
  const faults = await faultsOf(t, cluster, producers)
  const stall = cluster.nodes.map(({ said }) => stallLine.exec(said)?.[0]).find(line => line !== undefined)
  if (faults.length > 0 && stall !== undefined) throw new Stall([stall, ...faults].join('\n'))
  assert.deepEqual(faults, [])
  assert.ok((await countForwarded(cluster)) > 0, 'no batch was forwarded')
}

/** The machine held a node up for longer than its lease. That causes a failover, which is no planned move. */
class Stall extends Error {}

/** Repeats a test whose faults came with a stall, twice at most. Any other fault fails it at once. */
export function repeatAfterStall(test: (t: TestContext) => Promise<void>) {
  return async (t: TestContext) => {
    for (let repeats = 0; ; repeats++) {
      try {
        return await test(t)
      } catch (error) {
        if (!(error instanceof Stall) || repeats === 2) throw error
        t.diagnostic(`repeated after a stall: ${error.message}`)
      }
    }
  }
}
