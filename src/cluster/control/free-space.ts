/** How much free disk space nodes have for new records, as they report it. */

/**
 * `lasting`: the disk has free space. `none`: it is full. `passing`: it has space now but was full recently. Retention
 * frees a little space on a nearly full disk now and then, and replicas placed there would soon have to move again.
 */
export type FreeSpace = 'lasting' | 'passing' | 'none'

/**
 * Returns the nodes with `lasting` free space if there are `enough` of them. Otherwise adds those with `passing` space
 * and, if that is still too few, those with full disks.
 */
export function withMostFreeSpace<Node>(
  nodes: readonly Node[],
  freeSpaceOf: (node: Node) => FreeSpace,
  enough: number,
): readonly Node[] {
  const lasting = nodes.filter(node => freeSpaceOf(node) === 'lasting')
  if (lasting.length >= enough) return lasting
  const withRoom = nodes.filter(node => freeSpaceOf(node) !== 'none')
  return withRoom.length >= enough ? withRoom : nodes
}
