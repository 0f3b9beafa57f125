/** Defines the subcommands and options of `tidelog tenant`. */
import type { Command } from 'commander'
import { noLimit } from '../../security/tenants.ts'
import { brokersOption, outputOption, verb, yesOption } from '../terminal/options.ts'
import { parseBytes, wholeNumber } from '../terminal/values.ts'

const orNone = (parse: (text: string) => number) => (text: string) => (text === 'none' ? noLimit : parse(text))

export function define(program: Command): void {
  const tenant = program.command('tenant').description('Add, list, describe, limit and remove tenants.')
  const subcommand = (usage: string, description: string) => verb(tenant, usage, description).addOption(brokersOption())
  const withLimits = (command: Command) =>
    command
      .option('--partitions <N>', 'partitions of all its topics', orNone(wholeNumber(1)))
      .option('--bytes <SIZE>', 'stored bytes before replication, as in 50G; needs --partitions', orNone(parseBytes))
      .option('--produce-rate <SIZE>', 'bytes produced per second at each node', orNone(parseBytes))
      .option('--consume-rate <SIZE>', 'bytes consumed per second at each node', orNone(parseBytes))
      .option('--connections <N>', 'connections to each node', orNone(wholeNumber(1)))
  withLimits(
    subcommand('add <NAME>', 'Add a tenant. Its users NAME/… can use only names that begin with NAME and a dot.'),
  )
    .option('--adopt', 'give the tenant the topics, groups, group configs and subjects that already have its prefix')
    .action(async (name, flags) => (await import('./change.ts')).addTenant(name, flags))
  subcommand('ls', 'List tenants with their usage and limits.')
    .addOption(outputOption())
    .action(async flags => (await import('./show.ts')).listTenants(flags))
  subcommand('info <NAME>', 'Show a tenant’s usage and limits, and its traffic at each node.')
    .addOption(outputOption())
    .action(async (name, flags) => (await import('./show.ts')).describeTenant(name, flags))
  withLimits(subcommand('set <NAME>', 'Change a tenant’s limits. The value none removes a limit.')).action(
    async (name, flags) => (await import('./change.ts')).setLimits(name, flags),
  )
  subcommand('rm <NAME>', 'Remove a tenant that has no topics, tables or users, and the ACLs of its users.')
    .addOption(yesOption())
    .action(async (name, flags) => (await import('./change.ts')).removeTenant(name, flags))
}
