/**
 * In a cluster, the controller (the Raft leader) assigns uploads to nodes. In each round it asks the nodes for their
 * current assignments, distributes the segments that are due (`upload-shares.ts`), and sends each node its complete new
 * list. The controller keeps no assignments itself, so a new controller continues where the old one stopped.
 *
 * Safety does not depend on assignments. If two nodes upload the same segment, the metadata accepts one object and the
 * sweep deletes the other.
 */
import type { NodeId, SegmentId } from '../../base/ids.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { array, bool, int16, int64 } from '../../wire/messages/schema.ts'
import type { UploadReport, UploadService } from '../api/services.ts'
import type { TieringDeps, TieringTask } from './deps.ts'
import { dueSegments } from './upload-queue.ts'
import { shareUploads } from './upload-shares.ts'

export const orderApi = nodeApi(
  20_016,
  'OrderUploads',
  /**
   * With `isQuestion`, the node only reports its assignments. Otherwise `segments` replaces all earlier assignments.
   */
  { isQuestion: bool, segments: array(int64) },
  { errorCode: int16, ordered: array(int64), postponed: array(int64) },
)

const answerMsMax = 2_000
/** How long a node that keeps its lease but does not respond may hold up the uploads of other nodes. */
const unknownMsMax = 60_000

export class UploadAssigner implements TieringTask {
  readonly name = 'scheduling uploads'
  readonly #deps: TieringDeps
  readonly #own: UploadService
  /** Live nodes that do not respond, each with the time of its first missed response. */
  #silent = new Map<NodeId, number>()

  constructor(deps: TieringDeps, own: UploadService) {
    this.#deps = deps
    this.#own = own
  }

  async check(): Promise<void> {
    const { node, topics, nodeId, clock } = this.#deps
    const due = () => (node().isLeader && !node().isAlone ? dueSegments(node().metadata, topics()) : [])
    const holders = new Set(due().flatMap(segment => segment.holders))
    const reports = new Map<NodeId, UploadReport>()
    const silent = new Map<NodeId, number>()
    await Promise.all(
      Array.from(holders, async id => {
        const report = id === nodeId ? this.#own.report : await this.#ask(id, { isQuestion: true, segments: [] })
        if (report !== null) reports.set(id, report)
        else silent.set(id, this.#silent.get(id) ?? clock.monotonicMs())
      }),
    )
    this.#silent = silent
    if (reports.size === 0 || !node().isLeader) return
    const unknown = [...silent].filter(([, sinceMs]) => clock.monotonicMs() - sinceMs < unknownMsMax).map(([id]) => id)
    // Recompute what is due after the responses, so that a segment that a node has finished meanwhile is not assigned
    // to another.
    const shares = shareUploads(due(), reports, new Set(unknown))
    await Promise.all(
      Array.from(shares, ([id, segments]) =>
        id === nodeId ? this.#own.order(segments) : this.#ask(id, { isQuestion: false, segments }),
      ),
    )
  }

  async #ask(nodeId: NodeId, request: { isQuestion: boolean; segments: SegmentId[] }): Promise<UploadReport | null> {
    const { lifetime, others } = this.#deps
    const answer = await lifetime.within(async () => others()?.ask?.(nodeId, orderApi, request, answerMsMax))
    if (answer?.errorCode !== 0) return null
    const setOf = (ids: readonly number[]) => new Set(ids as readonly SegmentId[])
    return { ordered: setOf(answer.ordered), postponed: setOf(answer.postponed) }
  }
}
