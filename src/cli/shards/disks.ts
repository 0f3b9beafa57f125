/** Reads the settings when `--data-dir` is repeated, which starts one shard for each disk. */
import { resolve } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { hasStrayLast } from '../../server/data-dir/disks.ts'
import { readSettings, type SettingSources } from '../../server/settings/settings.ts'
import { shardsMax } from '../../server/settings/shards.ts'

export async function readSettingsWithDisks(sources: SettingSources): Promise<ReturnType<typeof readSettings>> {
  const given = sources.flags.get('data-dir') ?? []
  const disks = [...new Map(given.map(one => [resolve(one), one])).values()]
  if (disks.length < 2) return readSettings(sources)
  const last = given.at(-1) as string
  if (await hasStrayLast([...disks.filter(one => resolve(one) !== resolve(last)), last])) {
    const advice = 'give only that directory, or name it first to add disks to its node'
    throw new TidelogError('CONFIG', `the last --data-dir, ${last}, has the data of a node: ${advice}.`)
  }
  if (disks.some(one => one.trim() === '')) throw new TidelogError('CONFIG', "--data-dir: '' is not a folder.")
  if (disks.length > shardsMax) throw new TidelogError('CONFIG', `--data-dir can be given ${shardsMax} times at most.`)
  const flags = new Map(sources.flags).set('data-dir', disks.slice(0, 1))
  const { settings, warnings } = readSettings({ ...sources, flags })
  if (settings.shards !== 1 && settings.shards !== disks.length)
    throw new TidelogError('CONFIG', 'several --data-dir start one shard for each; leave out --shards.')
  if (settings.cluster !== null && settings.cluster.join === undefined)
    throw new TidelogError(
      'CONFIG',
      'several --data-dir start one node for each, and --peers or --peer-port is for one node; use --join, or start a process for each disk.',
    )
  return { settings: { ...settings, shards: disks.length, disks }, warnings }
}
