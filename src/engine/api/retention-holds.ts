/** Tells retention how far the groups in `tidelog.retention.share.groups` have come (decision 81). The broker supplies that. */
import type { Topic } from './storage.ts'

/** Returns, by partition, the lowest offset that a group still needs. 0 if that is not known. */
export type RetentionHold = (topic: Pick<Topic, 'id' | 'settings'>) => Promise<(partition: number) => number>

const holds = new WeakMap<object, RetentionHold>()

export function setRetentionHold(storage: object, hold: RetentionHold): void {
  holds.set(storage, hold)
}

/** An engine without a broker keeps everything. */
export function retentionHoldOf(storage: object): RetentionHold {
  return holds.get(storage) ?? (async () => () => 0)
}
