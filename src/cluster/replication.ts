/** Derives a topic's replication settings from its config overrides. */
import type { ReplicationConfig } from '../chain/segment.ts'

/**
 * Caps `minInsync` at `replicas`, because a larger quorum could never be reached. The request handlers decide whether
 * acks=all is refused because `min.insync.replicas` asks for more.
 */
export function replicationOf(replicas: number, configs: ReadonlyMap<string, string>): ReplicationConfig {
  const wanted = Number(configs.get('min.insync.replicas') ?? 1)
  return {
    replicas,
    minInsync: Math.min(Math.max(Number.isSafeInteger(wanted) ? wanted : 1, 1), replicas),
    flush: configs.get('tidelog.flush') === 'relaxed' ? 'relaxed' : 'sync',
    uncleanSeal: configs.get('unclean.leader.election.enable') === 'true',
  }
}
