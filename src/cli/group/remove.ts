/** `group rm`: shows the offsets that would be deleted, and deletes the groups with `--yes`. */
import { exitCodes } from '../../base/errors.ts'
import { withCluster } from '../client/connection.ts'
import { attempt, CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { note, show, tableOf } from '../terminal/output.ts'
import { type Committed, committedOf, membersSentence, requireGroup, requireQueue } from './describe.ts'

type Lost = Committed & { readonly group: string }

export async function removeGroups(
  ids: readonly string[],
  flags: BrokerFlags & OutputFlags & { readonly yes?: boolean },
  noun: 'group' | 'queue' = 'group',
): Promise<void> {
  const groups = [...new Set(ids)]
  await withCluster(flags.brokers, async cluster => {
    const lost: Lost[] = []
    let hasQueue = false
    // Check all groups before deleting any.
    for (const id of groups) {
      const group = await (noun === 'queue' ? requireQueue : requireGroup)(cluster, id)
      hasQueue ||= group.type === 'share'
      const inUse = membersSentence(group)
      if (inUse !== null) throw new CliError(exitCodes.runtime, `${inUse}; stop them, then delete the group`)
      for (const position of await committedOf(cluster, group)) lost.push({ group: id, ...position })
    }
    await show(flags.output, {
      data: groups.map(id => ({
        id,
        offsets: lost
          .filter(({ group }) => group === id)
          .map(({ topic, partition, offset }) => ({ topic, partition, offset })),
      })),
      names: () => groups,
      table: () =>
        tableOf<Lost>(
          [
            { title: 'group', of: row => row.group },
            { title: 'topic', of: row => row.topic },
            { title: 'partition', of: row => row.partition, right: true },
            { title: 'offset', of: row => row.offset, right: true },
          ],
          lost,
        ),
    })
    const what = groups.length === 1 ? `${noun} ${groups[0]}` : `${noun}s ${groups.join(', ')}`
    if (hasQueue)
      note('a worker that still runs starts its queue anew, and gets finished records again; the group configs stay')
    if (flags.yes !== true) return note(`nothing was deleted; add --yes to delete ${what} and the offsets above`)
    await attempt(`delete ${what}`, () => cluster.admin.deleteGroups({ groups }))
    note(`deleted ${what}`)
  })
}
