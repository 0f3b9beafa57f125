/**
 * Reads partitions without a consumer group. Without `--follow`, it stops at the end offsets that the partitions had
 * when the command started.
 */
import { exitCodes } from '../../base/errors.ts'
import { silentReporter } from '../../clients/kafka/inner/connecting.ts'
import { Cursor } from '../../clients/kafka/inner/reading.ts'
import type { ClusterConnection, TopicFacts } from '../client/connection.ts'
import { clusterAt } from '../client/kafka-client.ts'
import { offsetsOf } from '../client/places.ts'
import { CliError, refusalOf } from '../terminal/failure.ts'
import { note } from '../terminal/output.ts'
import type { OffsetSpec } from '../terminal/values.ts'
import { type PrintOptions, printCursors } from './cursors.ts'

interface ReadOptions extends PrintOptions {
  readonly from: OffsetSpec
  /** A sample ends at the first open transaction, and does not wait for the records behind it. */
  readonly isSample?: boolean
}

export async function readPartitions(
  cluster: ClusterConnection,
  topic: TopicFacts,
  options: ReadOptions,
): Promise<void> {
  const client = clusterAt(cluster.addresses)
  const reporter = silentReporter(client)
  // The end is where an open transaction begins, but an offset or a time may be after that.
  const isStable = options.isCommitted === true && (options.from.at === 'end' || options.from.at === 'last')
  const ranges = await cluster.ranges(topic, isStable)
  const starts = await offsetsOf(cluster, topic, ranges, options.from)
  const ends = isStable && !options.isSample && !options.follow ? await cluster.ranges(topic) : ranges
  const cursors = topic.partitions.map(({ partition }) => {
    const cursor = new Cursor(reporter, topic.name, partition, starts.get(partition)!)
    if (!options.follow) cursor.stopAt = ends.get(partition)!.end
    return cursor
  })
  await printCursors(client, cursors, options, async (cursor, { error, resumeAt }) => {
    if (resumeAt === 'new topic') throw new CliError(exitCodes.notFound, error.message)
    const { partition, taken } = cursor
    const start = (await cluster.ranges(topic)).get(partition)?.start ?? 0
    // Only retention is a reason to skip offsets.
    if (taken.offset >= start) throw refusalOf(`consume ${topic.name}`, 'OFFSET_OUT_OF_RANGE')
    note(`${topic.name} [${partition}]: offsets ${taken.offset} to ${start - 1} were deleted meanwhile`)
    cursor.seek(start)
  }).finally(() => client.pool.close())
}
