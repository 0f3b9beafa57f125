/**
 * The part of the metadata that commands read and change. `metadata.ts` imports the commands, so they take this
 * interface instead of its class. The class explains each member.
 */
import type { NodeId } from '../base/ids.ts'
import type { DisklessJournalRegistry } from './diskless-journals.ts'
import type { SecurityState } from './security-state.ts'
import type { Membership } from './state/nodes.ts'
import type { TopicCatalog } from './state/topics.ts'

export interface MetadataState extends Membership, TopicCatalog {
  readonly journals: DisklessJournalRegistry
  readonly security: SecurityState
  readonly isStateless: boolean
  readonly applied: number
  featureLevel: number
  nextSegmentId: number
  nextProducerId: number
  storeUrl: string
  era: number
  restoredFrom: number
  recordedIncarnation(nodeId: NodeId): number
  condemn(key: string, applied: number): void
}
