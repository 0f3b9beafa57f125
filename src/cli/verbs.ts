/** The commands other than `start`, each with its help summary and a function that loads it on use. */
import type { Command } from 'commander'

export interface Verb {
  readonly name: string
  readonly summary: string
  load(): Promise<{ define(program: Command): void }>
}

export const verbs: readonly Verb[] = [
  {
    name: 'topic',
    summary: 'List, create, describe, configure, trim and delete topics.',
    load: () => import('./topic/command.ts'),
  },
  { name: 'produce', summary: 'Send lines as records.', load: () => import('./produce/command.ts') },
  { name: 'consume', summary: 'Print records.', load: () => import('./consume/command.ts') },
  {
    name: 'group',
    summary: 'List, describe and delete groups, and reset their offsets.',
    load: () => import('./group/command.ts'),
  },
  {
    name: 'queue',
    summary: 'List, describe, reset and delete queues, and retry dead letters.',
    load: () => import('./queue/command.ts'),
  },
  {
    name: 'table',
    summary: 'List, describe and delete the Iceberg tables of topics.',
    load: () => import('./table/command.ts'),
  },
  {
    name: 'link',
    summary: 'Copy topics from another cluster with their offsets, and take them over.',
    load: () => import('./link/command.ts'),
  },
  {
    name: 'user',
    summary: 'Add, list and remove users, and change their passwords.',
    load: () => import('./user/command.ts'),
  },
  {
    name: 'acl',
    summary: 'List, add and remove ACLs.',
    load: () => import('./acl/command.ts'),
  },
  {
    name: 'apply',
    summary: 'Create and update topics, users, ACLs and quotas from a file.',
    load: () => import('./apply/command.ts'),
  },
  {
    name: 'schema',
    summary: 'List, show, register, check and import schemas.',
    load: () => import('./schema/command.ts'),
  },
  {
    name: 'tenant',
    summary: 'Add, list, describe, limit and remove tenants.',
    load: () => import('./tenant/command.ts'),
  },
  {
    name: 'certs',
    summary: 'Create a private CA, and certificates for nodes and clients.',
    load: () => import('./certs/command.ts'),
  },
  {
    name: 'inspect',
    summary: 'Dump and verify a file of a data directory.',
    load: () => import('./inspect/command.ts'),
  },
  {
    name: 'test-server',
    summary: 'Run a broker for the tests of another program.',
    load: () => import('./embedded-server/command.ts'),
  },
  { name: 'bench', summary: 'Measure a broker.', load: () => import('./bench/command.ts') },
  {
    name: 'cluster',
    summary: 'Run a local cluster; describe, check, shrink and recover a cluster.',
    load: () => import('./cluster/command.ts'),
  },
  {
    name: 'store',
    summary: 'Check and manage the object store of tiered storage.',
    load: () => import('./store/command.ts'),
  },
  {
    name: 'backup',
    summary: 'Take a point-in-time backup of a running broker.',
    load: () => import('./backup/command.ts'),
  },
  {
    name: 'restore',
    summary: 'Restore a backup into an empty data directory.',
    load: () => import('./backup/restore-command.ts'),
  },
  {
    name: 'move-journal',
    summary: 'Move a stopped node’s journal to another disk, or back.',
    load: () => import('./move-journal/command.ts'),
  },
  {
    name: 'rejoin',
    summary: 'Let a data directory that the cluster refuses join again.',
    load: () => import('./rejoin/command.ts'),
  },
  { name: 'health', summary: 'Check whether a broker is ready.', load: () => import('./health/command.ts') },
]
