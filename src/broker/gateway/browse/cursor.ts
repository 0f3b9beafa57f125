/**
 * A place in a topic: for each selected partition, the offset before which it lies. The client holds it, so a node keeps nothing between
 * two pages and any node can continue. The same cursor serves both directions.
 */
import type { Topic } from '../../../engine/api/storage.ts'

/** Enough of the topic's id to notice that the topic was deleted and created again. */
const idChars = 8

export function encodeCursor({ id }: Topic, positions: readonly number[]): string {
  return [id.slice(0, idChars), ...positions.map(position => position.toString(36))].join('.')
}

/** The positions, in the order of the selected partitions; or what is wrong. */
export function decodeCursor({ id }: Topic, cursor: string): number[] | string {
  if (!/^[0-9a-f]{8}(?:\.[0-9a-z]{1,10})+$/.test(cursor)) return 'The cursor is not valid.'
  const [topicId, ...positions] = cursor.split('.')
  if (topicId !== id.slice(0, idChars)) return 'The cursor is of another topic, or the topic was created again since.'
  return positions.map(position => Number.parseInt(position, 36))
}
