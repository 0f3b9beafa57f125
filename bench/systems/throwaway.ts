/** The broker that keeps nothing (`throwaway.c`), with what it answers: one node, one topic, and every record stored. */
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { flattenRope, type Rope } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { encodeResponse } from '../../src/wire/exchange.ts'
import type { Program } from '../compile.ts'

export const throwawayTopic = 'throwaway'
const nodeId = 1

export interface Throwaway extends Disposable {
  readonly port: number
}

export async function startThrowaway(program: Program, partitions: number): Promise<Throwaway> {
  const child = spawn(program.path, { stdio: ['pipe', 'pipe', 'inherit'] })
  process.once('exit', () => child.kill('SIGKILL'))
  for await (const line of createInterface({ input: child.stdout })) {
    const port = Number(line)
    const all = Buffer.concat(answers(port, partitions).flatMap(([key, answer]) => numbered(key, answer)))
    // Whoever runs a client next may leave this event loop no turn.
    await new Promise<void>(resolve => child.stdin.end(all, resolve))
    return { port, [Symbol.dispose]: () => child.kill('SIGKILL') }
  }
  throw new Error('the broker that keeps nothing did not start')
}

function numbered(key: number, answer: Rope): Buffer[] {
  const head = Buffer.alloc(8)
  head.writeUInt32BE(key, 0)
  head.writeUInt32BE(answer.length, 4)
  return [head, flattenRope(answer)]
}

/** In one version of each API, which is all that clients are offered. */
function answers(port: number, partitions: number): [number, Rope][] {
  const versions = { produce: 7, fetch: 4, metadata: 4, apiVersions: 3 }
  const apiKeys = Object.entries(versions).map(([name, version]) => {
    return { apiKey: apis[name as keyof typeof versions].key, minVersion: 0, maxVersion: version }
  })
  const topic = {
    errorCode: 0,
    name: throwawayTopic,
    partitions: Array.from({ length: partitions }, (_, partitionIndex) => {
      return { errorCode: 0, partitionIndex, leaderId: nodeId, replicaNodes: [nodeId], isrNodes: [nodeId] }
    }),
  }
  const brokers = [{ nodeId, host: '127.0.0.1', port }]
  const stored = [{ index: 0, errorCode: 0, baseOffset: 0 }]
  return [
    [apis.apiVersions.key, encodeResponse(apis.apiVersions, versions.apiVersions, 0, { errorCode: 0, apiKeys })],
    [apis.metadata.key, encodeResponse(apis.metadata, versions.metadata, 0, { brokers, topics: [topic] })],
    [
      apis.produce.key,
      encodeResponse(apis.produce, versions.produce, 0, {
        responses: [{ name: throwawayTopic, partitionResponses: stored }],
      }),
    ],
  ]
}
