/** Metadata with very many segments, made quickly: the chains are put in whole, as a restore does. */

import { newestFeatureLevel } from '../../base/feature-levels.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import type { Segment } from '../../chain/segment.ts'
import type { Topic } from '../state/topics.ts'
import { MetadataCluster } from './cluster.ts'

/** Three nodes and topic 1, whose sealed segments are complete on all of them. */
export function largeCluster(partitions: number, segmentsEach: number): MetadataCluster {
  const cluster = new MetadataCluster().withNodes('', '', '')
  const { metadata } = cluster
  cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  const topic = metadata.topics.get(cluster.createTopic(1, partitions)) as Topic
  metadata.setPartitions(topic, record => {
    const open = record.chain[0] as Segment
    const complete = open.replicas.map(({ nodeId }) => nodeId)
    const chain = Array.from({ length: segmentsEach }, (_, at): Segment => {
      const one = { ...open, id: metadata.nextSegmentId++ as SegmentId, base: (10 * at) as Offset, writeEpoch: at + 1 }
      const end = (10 * at + 10) as Offset
      return at === segmentsEach - 1 ? one : { ...one, end, state: 'sealed', complete, bytes: 100, sealReason: 'size' }
    })
    return { ...record, chain, nextEpoch: segmentsEach + 1 }
  })
  metadata.takeTouched()
  return cluster
}
