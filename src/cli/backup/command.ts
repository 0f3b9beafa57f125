/** Defines the options of `tidelog backup`. `run.ts` implements it. */
import type { Command } from 'commander'
import { brokersOption, outputOption, verb } from '../terminal/options.ts'
import { wholeNumber } from '../terminal/values.ts'

const help = `
Each backup is a directory in DIR, named after its time (UTC). It holds the data directory as a power loss would have left
it at that time, with all topics, groups and transactions. Unchanged files are verified and linked, not copied again.
An interrupted backup does not affect earlier ones, and the next run resumes it. Clients are not interrupted.

Of a cluster, or a broker with shards, it backs up every node from nearly one moment into a set, DIR/set-TIME.
If a node is missing or has a corrupt file, the command saves the rest and exits with 1.
If clients have one address that does not lead to every node, give each node's own address in --brokers.

--keep counts this cluster's backups, the sound and the damaged ones apart. It never deletes the last good copy.

Of a stateless cluster, the command copies the object store instead, as of one point in time. It reads the store itself,
with the credentials in its own environment. With --store it needs no broker.`

export function define(program: Command): void {
  verb(program, 'backup <DIR>', 'Take a point-in-time backup of a running broker (tidelog only).')
    .addOption(brokersOption())
    .addOption(outputOption())
    .option('--all-nodes', 'take a set, also of a single broker, and refuse addresses of different clusters')
    .option('--one-node', 'back up only the node at --brokers')
    .option('--no-verify', 'do not read the files that are linked from the previous backup')
    .option('--keep <N>', 'keep only the newest N backups (default: keep all)', wholeNumber(1))
    .option('--store <URL>', 'back up this object store instead of a broker’s data directory')
    .option('--cluster <ID>', 'with --store: the cluster to back up, if the store has several')
    .addHelpText('after', help)
    .action(async (folder, flags) => (await import('./run.ts')).backup(folder, flags))
}
