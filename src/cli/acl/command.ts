/** Defines the subcommands and options of `tidelog acl`. `change.ts` implements them. */
import type { Command } from 'commander'
import { brokersOption, outputOption, verb, yesOption } from '../terminal/options.ts'
import { collect } from '../terminal/values.ts'

export function define(program: Command): void {
  const acl = program.command('acl').description('List, add and remove ACLs.')
  resources(verb(acl, 'ls', 'List ACLs.'))
    .option('--user <NAME>', 'only the ACLs of this user; may be repeated', collect(String))
    .option('--host <ADDRESS>', 'only the ACLs for this IP address or subnet; may be repeated', collect(String))
    .option('--ineffective', 'only the ACLs that have no effect')
    .addOption(brokersOption())
    .addOption(outputOption())
    .action(async flags => (await import('./change.ts')).listAcls(flags))
  resources(
    verb(
      acl,
      'add <USER> <OPERATIONS>',
      'Allow a user operations, such as read,write; * means all users, all means all operations.',
    ),
  )
    .option('--prefix', 'treat the resource name as a prefix')
    .option('--deny', 'deny the operations instead; a deny overrides any allow')
    .option('--host <ADDRESS>', 'only from this IP address or subnet; may be repeated', collect(String))
    .addOption(brokersOption())
    .action(async (user, words, flags) => (await import('./change.ts')).addAcls(user, words, flags))
  resources(verb(acl, 'rm', 'Remove the ACLs that ls lists with the same options.'))
    .alias('remove')
    .option('--user <NAME>', 'only the ACLs of this user; may be repeated', collect(String))
    .option('--host <ADDRESS>', 'only the ACLs for this IP address or subnet; may be repeated', collect(String))
    .option('--ineffective', 'only the ACLs that have no effect')
    .addOption(brokersOption())
    .addOption(outputOption())
    .addOption(yesOption())
    .action(async flags => (await import('./change.ts')).removeAcls(flags))
}

function resources(command: Command): Command {
  return command
    .option('--topic <NAME>', 'the topic; * means all topics; may be repeated', collect(String))
    .option('--group <NAME>', 'the consumer group; may be repeated', collect(String))
    .option('--transactional-id <ID>', 'the transactional id; may be repeated', collect(String))
    .option('--cluster', 'the cluster resource')
}
