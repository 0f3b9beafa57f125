/**
 * Caches group lags per caller, so that a console page that polls does not query hundreds of groups each time. A
 * request without `acceptsRecent` queries all groups, which also refreshes the cache for the caller's later polls.
 */
import { BoundedMap } from '../../../base/bounded-map.ts'
import type { ListedGroup } from '../../../coordinator/groups/model/requests.ts'
import type { GroupLag } from './types.ts'

const callersMax = 16
/**
 * The cache's maximum age grows with the number of groups, because a refresh costs more. With up to 80 groups, a poll
 * every five seconds always gets fresh figures.
 */
const ageMsPerGroup = 60
const ageMsMax = 30_000

interface Report {
  readonly lag: GroupLag
  readonly askedAtMs: number
}

export interface LagQuery {
  /** Cache key: all attributes of the caller that ACLs can match. */
  readonly caller: string
  /** The groups that the caller may describe now. */
  readonly listed: readonly ListedGroup[]
  readonly maySee: (topic: string) => boolean
  readonly acceptsRecent: boolean
  /** Monotonic time. */
  readonly nowMs: number
  /** Fetches the lags of `groups`, in the same order. */
  readonly ask: (groups: readonly ListedGroup[]) => Promise<readonly GroupLag[]>
}

export class GroupLagCache {
  readonly #byCaller = new BoundedMap<string, Map<string, Report>>(callersMax)

  /** Returns each group's cached or fresh lag, in the order of `listed`. */
  async of({ caller, listed, maySee, acceptsRecent, nowMs, ask }: LagQuery): Promise<GroupLag[]> {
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
      // A slow, earlier request must not overwrite the result of a later one.
      if ((reports.get(lag.id)?.askedAtMs ?? -Infinity) <= nowMs) reports.set(lag.id, { lag, askedAtMs: nowMs })
    }
    return listed.map(({ groupId }) => lags.get(groupId) as GroupLag)
  }
}
