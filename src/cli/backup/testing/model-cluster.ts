/**
 * A cluster that serves the backup requests from small files. Each line of a file ends with its checksum, so corruption
 * shows as it does in real files.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32c } from '../../../base/crc32c.ts'
import type { Prng } from '../../../base/prng.ts'
import { ropeOf } from '../../../base/rope.ts'
import { listBackupApi, readBackupApi } from '../../../broker/internal/messages.ts'
import type { Formats } from '../../backup-folder/checks.ts'
import { fileOf, type History, type NamedSegment } from '../../backup-folder/coverage.ts'
import type { BrokerConnection } from '../../client/broker-connection.ts'
import type { PinnedNode } from '../cluster-nodes.ts'

export type Files = ReadonlyMap<string, string>

export interface ModelState {
  readonly history: History
  readonly nodeIds: readonly number[]
  /** Each has one replica, so every node matters. */
  readonly segments: readonly {
    readonly id: number
    readonly nodeId: number
    readonly text: string
    readonly isSealed: boolean
  }[]
}

const lineOf = (text: string) => `${text} ${crc32c(Buffer.from(text)).toString(16).padStart(8, '0')}\n`
const isSoundText = (text: string) => text.split(/(?<=\n)/).every(line => line === lineOf(line.slice(0, -10)))
const named = (id: number) =>
  ({
    name: 'orders-0',
    partition: { topicId: '1'.repeat(32), index: 0 },
    segment: { id, base: 0, end: 1 },
  }) as NamedSegment

export const modelFormats: Formats = {
  isSound: path => isSoundText(readFileSync(path, 'latin1')),
  async coverageOf(parts, isOfCluster) {
    const text = parts.map(({ path }) => readFileSync(join(path, 'metadata'), 'latin1')).find(isSoundText)
    if (text === undefined)
      return { history: null, unreadable: ['no metadata'], missingNodes: [], missingSegments: [], store: null }
    const { history, nodeIds, segments } = JSON.parse(text.slice(0, -10)) as ModelState
    const present = parts.map(({ manifest }) => manifest.nodeId)
    const paths = new Set(parts.flatMap(({ manifest }) => manifest.files.map(({ path }) => path)))
    const needed = segments.filter(({ nodeId }) => isOfCluster || present.includes(nodeId)).map(({ id }) => named(id))
    const missingNodes = isOfCluster ? nodeIds.filter(nodeId => !present.includes(nodeId)) : []
    return {
      history,
      unreadable: [],
      missingNodes,
      missingSegments: needed.filter(one => !paths.has(fileOf(one))),
      store: null,
    }
  },
}

export class ModelCluster {
  readonly id: string
  state: ModelState
  readonly down = new Set<number>()
  /** What the nodes' disks have done to files. */
  readonly faults = new Map<string, 'corrupt' | 'lost'>()
  readonly #random: Prng

  constructor(id: string, nodeIds: readonly number[], random: Prng) {
    this.id = id
    this.#random = random
    this.state = { history: { restoredAtMs: 0, nextSegmentId: 1, index: 1 }, nodeIds, segments: [] }
  }

  /** A day of appends, rolls and retention. An open segment may be truncated and written again to the same length. */
  work(): void {
    const random = this.#random
    const record = () => lineOf(`${random.between(1e8, 9e8)}`)
    const { history, nodeIds } = this.state
    let { nextSegmentId } = history
    const segments = this.state.segments.slice(-5).map(segment => {
      if (segment.isSealed) return segment
      const text = random.pick([segment.text, segment.text + record(), segment.text.slice(0, -19) + record()])
      return { ...segment, text, isSealed: random.chance(0.15) }
    })
    for (const nodeId of nodeIds)
      if (!segments.some(one => one.nodeId === nodeId && !one.isSealed))
        segments.push({ id: nextSegmentId++, nodeId, text: record(), isSealed: false })
    this.state = { history: { ...history, nextSegmentId, index: history.index + 1 }, nodeIds, segments }
  }

  /** Goes back to an earlier state. A restore by 0.9.0 leaves no record, and only skips ids. */
  restore(state: ModelState, restoredAtMs: number | null): void {
    const { history } = state
    const nextSegmentId = history.nextSegmentId + 1_000_000
    this.state = {
      ...state,
      history: { ...history, nextSegmentId, restoredAtMs: restoredAtMs ?? history.restoredAtMs },
    }
    this.faults.clear()
    this.down.clear()
  }

  resize(nodeIds: readonly number[]): void {
    this.state = {
      ...this.state,
      nodeIds,
      segments: this.state.segments.filter(({ nodeId }) => nodeIds.includes(nodeId)),
    }
  }

  damage(fault: 'corrupt' | 'lost'): void {
    this.faults.set(fileOf(named(this.#random.pick(this.state.segments).id)), fault)
  }

  /** What the node's disk should have. */
  filesOf(nodeId: number): Files {
    const { segments, ...rest } = this.state
    const metadata = lineOf(JSON.stringify({ ...rest, segments: segments.map(({ id, nodeId }) => ({ id, nodeId })) }))
    const files = new Map([['metadata', metadata]])
    for (const { id, text, isSealed } of segments.filter(segment => segment.nodeId === nodeId)) {
      files.set(fileOf(named(id)), text)
      if (isSealed) files.set(fileOf(named(id)).replace('.log', '.seal'), lineOf(`${crc32c(Buffer.from(text))}`))
    }
    return files
  }

  pin(takenAtMs: number): PinnedNode[] {
    const { nodeIds } = this.state
    return nodeIds
      .filter(nodeId => !this.down.has(nodeId))
      .map(nodeId => {
        const files = this.filesOf(nodeId)
        const facts = { takenAtMs, clusterId: this.id, nodeId, nodes: nodeIds.length, files: files.size }
        const begun = { ...facts, errorCode: 0, refusal: null, backup: 1, hasDisklessTopics: false, statelessStore: '' }
        return { begun, broker: this.#serve(files) }
      })
  }

  #serve(files: Files): BrokerConnection {
    const listed = [...files].map(([path, text]) => {
      const isFinal = files.has(path.replace('.log', '.seal')) && path !== 'metadata'
      const content = Buffer.from(this.faults.get(path) === 'corrupt' ? `x${text.slice(1)}` : text)
      return { path, end: isFinal ? -1 : content.length, bytes: content.length, content }
    })
    const read = ({ file, position, checksumBefore }: { file: number; position: number; checksumBefore: number }) => {
      const { path, content } = listed[file] as (typeof listed)[number]
      if (this.faults.get(path) === 'lost') return { file, position, end: -1, bytes: null, checksum: 0 }
      const matches = position <= content.length && crc32c(content.subarray(0, position)) === checksumBefore
      const from = checksumBefore < 0 || matches ? position : 0
      const bytes = content.subarray(from)
      return { file, position: from, end: content.length, bytes: ropeOf(bytes), checksum: crc32c(bytes) }
    }
    const ask = async (api: unknown, _: number, { wanted = [] }: { wanted?: Parameters<typeof read>[0][] }) => ({
      errorCode: 0,
      ...(api === listBackupApi && { files: listed }),
      ...(api === readBackupApi && { pieces: wanted.map(read) }),
    })
    return { ask } as unknown as BrokerConnection
  }
}
