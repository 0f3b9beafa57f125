/**
 * Remembers what groups last reported to each caller, so that a page which polls does not ask hundreds of groups each time. A request
 * that does not accept recent figures asks all of them, and so renews the figures for the caller's later polls.
 */
import { NewestMap } from '../../../base/newest-map.ts'
import type { ListedGroup } from '../../../coordinator/groups/model/requests.ts'
import type { GroupLag } from './types.ts'

const callersMax = 16
/** Figures last longer where they cost more. Up to 80 groups, a poll every five seconds gets new ones. */
const ageMsPerGroup = 60
const ageMsMax = 30_000

interface Report {
  readonly lag: GroupLag
  readonly askedAtMs: number
}

export interface LagQuestion {
  /** Everything that ACLs tell callers apart by. */
  readonly caller: string
  /** The groups that the caller may describe now. */
  readonly listed: readonly ListedGroup[]
  readonly maySee: (topic: string) => boolean
  readonly acceptsRecent: boolean
  /** Monotonic. */
  readonly nowMs: number
  /** Resolves in the order of the groups. */
  readonly ask: (groups: readonly ListedGroup[]) => Promise<readonly GroupLag[]>
}

export class RecentLags {
  readonly #byCaller = new NewestMap<string, Map<string, Report>>(callersMax)

  /** In the order of `listed`. */
  async of({ caller, listed, maySee, acceptsRecent, nowMs, ask }: LagQuestion): Promise<GroupLag[]> {
    const reports = this.#byCaller.get(caller) ?? new Map<string, Report>()
    this.#byCaller.set(caller, reports)
    for (const [id, { askedAtMs }] of reports) if (nowMs - askedAtMs >= ageMsMax) reports.delete(id)
    const isUsable = ({ lag, askedAtMs }: Report) =>
      acceptsRecent &&
      nowMs - askedAtMs < listed.length * ageMsPerGroup &&
      lag.members !== null &&
      lag.topics.every(({ topic }) => maySee(topic))
    const lags = new Map<string, GroupLag>()
    for (const { groupId } of listed) {
      const report = reports.get(groupId)
      if (report !== undefined && isUsable(report)) lags.set(groupId, report.lag)
    }
    for (const lag of await ask(listed.filter(({ groupId }) => !lags.has(groupId)))) {
      lags.set(lag.id, lag)
      // A slow request from before a change must not replace what a later one has found.
      if ((reports.get(lag.id)?.askedAtMs ?? -Infinity) <= nowMs) reports.set(lag.id, { lag, askedAtMs: nowMs })
    }
    return listed.map(({ groupId }) => lags.get(groupId) as GroupLag)
  }
}
