/** What nodes' disks have for new records, as those tell of themselves. */

/**
 * `passing`: it has room, and lately had none. Retention of a disk that is nearly full makes some now and then; whoever gives it copies then gives
 * them elsewhere soon after.
 */
export type Room = 'lasting' | 'passing' | 'none'

/** Of these those with the best room, if there are `enough` of them; else also those with less. */
export function roomiest<Node>(nodes: readonly Node[], roomOf: (node: Node) => Room, enough: number): readonly Node[] {
  const lasting = nodes.filter(node => roomOf(node) === 'lasting')
  if (lasting.length >= enough) return lasting
  const withRoom = nodes.filter(node => roomOf(node) !== 'none')
  return withRoom.length >= enough ? withRoom : nodes
}
