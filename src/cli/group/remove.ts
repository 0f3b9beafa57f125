/** `group rm`: shows the offsets that would be deleted, and deletes the groups with `--yes`. */

import { exitCodes } from '../../base/errors.ts'
import { apis } from '../../wire/api-keys.ts'
import { type ClusterConnection, withCluster } from '../client/connection.ts'
import { describeConfigs } from '../client/resource-configs.ts'
import { attempt, CliError } from '../terminal/failure.ts'
import { type BrokerFlags, endPreview, type OutputFlags } from '../terminal/options.ts'
import { note, printable, show, tableOf } from '../terminal/output.ts'
import { askCoordinator, type Committed, committedOf, membersSentence, requireGroup, requireQueue } from './describe.ts'

type Lost = Committed & { readonly group: string }

export async function removeGroups(
  ids: readonly string[],
  flags: BrokerFlags & OutputFlags & { readonly yes?: boolean },
  noun: 'group' | 'queue' = 'group',
): Promise<void> {
  const groups = [...new Set(ids)]
  await withCluster(flags.brokers, async cluster => {
    const lost: Lost[] = []
    const queues: string[] = []
    // Check all groups before deleting any.
    for (const id of groups) {
      const group = await (noun === 'queue' ? requireQueue : requireGroup)(cluster, id)
      if (group.type === 'share') queues.push(id)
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
    if (queues.length > 0)
      note(
        'dead jobs are deleted too, unless deadLetters names their topic; a queue that is opened again gets finished jobs again, and the group configs stay until they expire',
      )
    await noteLeftovers(cluster, queues, lost)
    if (flags.yes !== true)
      return endPreview(flags, `nothing was deleted; add --yes to delete ${what} and the offsets above`)
    for (const id of groups)
      await attempt(`delete ${what}`, () => askCoordinator(cluster, id, apis.deleteGroups, { groupsNames: [id] }))
    note(`deleted ${what}`)
  })
}

const keptFor = 'tidelog.retention.share.groups'

/** Names the configs that outlast the queues and go on having an effect. */
async function noteLeftovers(
  cluster: ClusterConnection,
  queues: readonly string[],
  lost: readonly Lost[],
): Promise<void> {
  const configOf = async (of: 'group' | 'topic', resourceName: string, name: string) => {
    // Deleting needs no DescribeConfigs, so a failure must not stop it.
    const described = await describeConfigs(cluster, of, [resourceName], [name]).catch(() => null)
    if (described === null) note(printable(`${name} of ${resourceName} stays too, but could not be read`))
    return described?.[0]?.configs.find(config => config.name === name)?.value ?? ''
  }
  for (const id of queues)
    if ((await configOf('group', id, 'tidelog.share.paused')) === 'true')
      note(printable(`${id} stays paused, also for a new queue; 'tidelog queue resume ${id}' ends that`))
  for (const topic of new Set(lost.flatMap(({ group, topic }) => (queues.includes(group) ? topic : [])))) {
    const listed = (await configOf('topic', topic, keptFor)).split(',').map(id => id.trim())
    const gone = listed.filter(id => queues.includes(id)).join(', ')
    if (gone === '') continue
    const remedy = listed.every(id => queues.includes(id))
      ? `run 'tidelog topic config ${topic} --delete-config ${keptFor}'`
      : `remove ${gone} from its ${keptFor} with 'tidelog topic config'`
    note(
      printable(
        `topic ${topic} goes on keeping its records for ${gone} (keepUnfinished), however old; to end that, ${remedy}`,
      ),
    )
  }
}
