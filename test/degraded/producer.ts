/** kcat as an idempotent producer of 50 records a second. It keeps that rate however slow the cluster is. */
import assert from 'node:assert/strict'
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { shell } from '../operations/deploy/network.ts'
import { within } from '../support/waiting.ts'
import { type NetworkedCluster, topic, waitMsMax } from './cluster.ts'

const intervalMs = 20

export interface Delivery {
  readonly sentMs: number
  readonly acknowledgedMs: number
}

export class Producer implements AsyncDisposable {
  /** The time of each acknowledgement, by `PARTITION@OFFSET`. */
  readonly acknowledged = new Map<string, number>()
  /** A record's key is its index here. */
  readonly #sentMs: number[] = []
  readonly #errors: string[] = []
  readonly #cluster: NetworkedCluster
  readonly #child: ChildProcessWithoutNullStreams
  readonly #closed: Promise<unknown>
  readonly #timer: NodeJS.Timeout

  constructor(cluster: NetworkedCluster, valueBytes: number) {
    const [command = '', ...enter] = cluster.gateway.enter
    const kcat = `kcat -P -E -vv -K: -b ${cluster.address} -t ${topic} -X enable.idempotence=true`
    this.#cluster = cluster
    this.#child = spawn(command, [...enter, ...kcat.split(' ')])
    this.#closed = once(this.#child, 'close')
    this.#child.stdin.on('error', error => this.#errors.push(error.message))
    const counts = new Map<string, number>()
    createInterface(this.#child.stderr).on('line', line => {
      const [, partition, offset] = /delivered to partition (\d+) \(offset (-?\d+)\)/.exec(line) ?? []
      if (partition === undefined) return void this.#errors.push(line)
      const count = counts.get(partition) ?? 0
      counts.set(partition, count + 1)
      // librdkafka reports no offset for a batch whose success it infers from that of the next one.
      this.acknowledged.set(`${partition}@${Number(offset) < 0 ? count : offset}`, performance.now())
    })
    const beganMs = performance.now()
    this.#timer = setInterval(() => {
      while (this.#sentMs.length * intervalMs < performance.now() - beganMs) {
        this.#child.stdin.write(`${this.#sentMs.length}:${'x'.repeat(valueBytes)}\n`)
        this.#sentMs.push(performance.now())
      }
    }, intervalMs)
  }

  /** Fails unless every record is acknowledged in the end, and is stored once, at an acknowledged offset. */
  async finish(): Promise<Delivery[]> {
    clearInterval(this.#timer)
    this.#child.stdin.end()
    await within(waitMsMax, 'the last acknowledgement', this.#closed)
    assert.equal(this.#child.exitCode, 0, this.#errors.join('\n'))
    const { gateway, address } = this.#cluster
    const output = await shell(gateway, `exec kcat -C -E -e -q -b ${address} -t ${topic} -f '%k %p@%o\\n'`)
    const stored = Map.groupBy(output.matchAll(/^(\d+) (\S+)$/gm), ([, key]) => Number(key))
    return this.#sentMs.map((sentMs, key) => {
      const places = stored.get(key)?.map(([, , place]) => place) ?? []
      assert.equal(places.length, 1, `record ${key} is stored ${places.length} times: ${places}`)
      const acknowledgedMs = this.acknowledged.get(`${places}`) ?? assert.fail(`${places} was not acknowledged`)
      return { sentMs, acknowledgedMs }
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer)
    this.#child.kill('SIGKILL')
    await this.#closed
  }
}
