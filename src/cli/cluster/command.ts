/**
 * Defines the subcommands and options of `tidelog cluster`. Each subcommand is implemented in its own file, which is
 * loaded on use.
 */
import { type Command, InvalidArgumentError, Option } from 'commander'
import { logLevels } from '../../server/settings/settings.ts'
import { brokersOption, httpOption, outputOption, verb } from '../terminal/options.ts'
import { collect, parseDuration, parsePair, wholeNumber } from '../terminal/values.ts'
import { nodesMax } from './roster.ts'

export function define(program: Command): void {
  const cluster = program
    .command('cluster')
    .description('Run and grow a local cluster; describe, check, shrink and recover a cluster.')
  verb(cluster, 'info', 'Describe a cluster: nodes, leaders and problems (tidelog only).')
    .addOption(brokersOption())
    .addOption(outputOption())
    .addOption(httpOption())
    .action(async flags => (await import('./show.ts')).showCluster(flags))
  verb(
    cluster,
    'health',
    'List under-replicated partitions and other problems (tidelog only); exit code 6 unless healthy.',
  )
    .addOption(brokersOption())
    .addOption(outputOption())
    .addOption(httpOption())
    .option('--wait <DURATION>', 'wait up to this long for the cluster to be healthy: 30s', parseDuration)
    .action(async flags => (await import('./show.ts')).showClusterHealth(flags))
  const leaving = (name: string, description: string) =>
    verb(cluster, name, description)
      .argument('<NODE>', 'the node’s id', wholeNumber(0, 2 ** 31 - 1))
      .addOption(brokersOption())
      .addOption(outputOption())
  leaving('drain', 'Move a node’s leaders and replicas to other nodes, so that it can be removed (tidelog only).')
    .option('--wait [DURATION]', 'show the progress until the node is drained, or for this long: 10m', parseDuration)
    .action(async (node, flags) => (await import('./leave.ts')).drainNode(node, flags))
  leaving('undrain', 'Cancel a drain: the node gets leaders and replicas again (tidelog only).').action(
    async (node, flags) => (await import('./leave.ts')).undrainNode(node, flags),
  )
  leaving('remove', 'Remove a drained or dead node from the cluster for good (tidelog only).')
    .option('--dead', 'the node is down, and its disk is lost for good')
    .option('--accept-data-loss', 'with --dead: give up records that only this node has')
    .action(async (node, flags) => (await import('./leave.ts')).removeNode(node, flags))
  verb(
    cluster,
    'recover',
    'Recover after the permanent loss of a majority of the disks, or of a partition’s open segment (tidelog only).',
  )
    .addOption(brokersOption())
    .addOption(outputOption())
    .option('--topic <NAME>', 'recover only this topic’s partitions that wait for lost replicas; needs a controller')
    .option('-p, --partition <N>', 'only this partition of the topic', wholeNumber(0, 2 ** 31 - 1))
    .option('--accept-data-loss', 'carry out the plan; without it the plan is only shown')
    .action(async flags => (await import('./recover.ts')).recoverCluster(flags))
  verb(cluster, 'give-up', 'List records that are lost, or corrupt in every replica, and give them up (tidelog only).')
    .addOption(brokersOption())
    .addOption(outputOption())
    .option('--topic <NAME>', 'only this topic')
    .option('-p, --partition <N>', 'only this partition of the topic', wholeNumber(0, 2 ** 31 - 1))
    .option('--accept-data-loss', 'give them up permanently: consumers skip these offsets')
    .action(async flags => (await import('./give-up.ts')).giveUp(flags))
  verb(cluster, 'resume-retention', 'End the pause of retention that follows a restore (tidelog only).')
    .addOption(brokersOption())
    .action(async flags => (await import('./resume-retention.ts')).resumeRetention(flags))
  verb(cluster, 'start', 'Run a cluster on this machine, with one process per node.')
    .option('-n, --nodes <N>', 'number of nodes', wholeNumber(1, nodesMax), 3)
    .option('-D, --data-dir <DIR>', 'parent directory of the nodes’ data directories', './data-cluster')
    .option('--base-port <PORT>', 'the first node’s Kafka port; 0 picks free ports', wholeNumber(0, 65_535), 9092)
    .option(
      '--text-port <PORT>',
      'the first node’s text protocol port, or off (default: the Kafka port + 100)',
      portOrOff,
    )
    .option('--http-port <PORT>', 'the first node’s HTTP port, or off (default: the Kafka port + 200)', portOrOff)
    .option(
      '--peer-port <PORT>',
      'the first node’s inter-node port (default: the Kafka port + 300)',
      wholeNumber(1, 65_535),
    )
    .option(
      '--one-address [PORT]',
      'put the nodes behind one address, where clients see one broker (default port: the Kafka port + 400)',
      wholeNumber(0, 65_535),
    )
    .option('--rack <NAME,…>', 'racks, given to the nodes in turn: a,b,c', collect(parseRacks))
    .option('--set <NAME=VALUE>', 'a broker config for all nodes; may be repeated', collect(parsePair))
    .addOption(new Option('--log-level <LEVEL>', 'log level of the nodes').choices(logLevels).default('warn'))
    .option(
      '--store <URL>',
      'the object store of all nodes: s3://BUCKET/PREFIX?region=REGION, azure://ACCOUNT/CONTAINER/PREFIX, or a directory',
    )
    .option('--journal-store <FOLDER>', 'a folder that all nodes share as the write-ahead log of diskless topics')
    .option('--stateless', 'keep everything in --store; the data directories may be deleted')
    .option('--no-restart', 'do not restart a node that exits (default: restart it after a second)')
    .action(async flags => {
      process.exitCode = await (await import('./start.ts')).startCluster(flags)
    })
  verb(cluster, 'add', 'Add a node to the cluster that `cluster start` runs on this machine.')
    .option('-D, --data-dir <DIR>', 'the data directory of `cluster start`', './data-cluster')
    .option('--rack <NAME>', 'the node’s rack (default: the next one of `cluster start --rack`)')
    .option('--roles <ROLES>', 'broker, storage or broker,storage (default: both)')
    .addOption(outputOption())
    .action(async flags => (await import('./add.ts')).addNode(flags))
}

function parseRacks(text: string): readonly string[] {
  const racks = text.split(',').map(rack => rack.trim())
  if (racks.includes('')) throw new InvalidArgumentError('It must be names separated by commas.')
  return racks
}

function portOrOff(text: string): number | 'off' {
  if (text === 'off') return text
  try {
    return wholeNumber(1, 65_535)(text)
  } catch {
    throw new InvalidArgumentError('It must be a port from 1 to 65535, or off.')
  }
}
