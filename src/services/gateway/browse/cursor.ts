/**
 * A cursor is a position in a topic: one offset for each selected partition, meaning the point just before that offset.
 * The client holds the cursor, so any node can serve the next page. The same cursor works in both directions.
 */
import type { Topic } from '../../../engine/api/storage.ts'

/** Length of the topic id prefix in a cursor: enough to detect that the topic was deleted and recreated. */
const idChars = 8

export function encodeCursor({ id }: Topic, positions: readonly number[]): string {
  return [id.slice(0, idChars), ...positions.map(position => position.toString(36))].join('.')
}

/** Returns the positions in the order of the selected partitions, or an error message. */
export function decodeCursor({ id }: Topic, cursor: string): number[] | string {
  if (!/^[0-9a-f]{8}(?:\.[0-9a-z]{1,10})+$/.test(cursor)) return 'The cursor is not valid.'
  const [topicId, ...positions] = cursor.split('.')
  if (topicId !== id.slice(0, idChars)) return 'The cursor is of another topic, or the topic was created again since.'
  return positions.map(position => Number.parseInt(position, 36))
}
