/** Defines the subcommands and options of `tidelog user`. The implementation is in `change.ts`. */
import type { Command } from 'commander'
import { brokersOption, outputOption, verb, yesOption } from '../terminal/options.ts'

const passwordFile = ['--password-file <FILE>', 'a file with the password (default: standard input)'] as const

export function define(program: Command): void {
  const user = program.command('user').description('Add, list and remove users, and change their passwords.')
  verb(user, 'ls', 'List users and their SASL mechanisms.')
    .addOption(brokersOption())
    .addOption(outputOption())
    .action(async flags => (await import('./change.ts')).listUsers(flags))
  verb(user, 'add <NAME>', 'Add a user. The first one makes authentication mandatory, and by default is a super user.')
    .addOption(brokersOption())
    .option(...passwordFile)
    .option('--super', 'make it a super user, to which no ACL applies (tidelog only)')
    .action(async (name, flags) => (await import('./change.ts')).addUser(name, flags))
  verb(user, 'password <NAME>', 'Change a user’s password.')
    .addOption(brokersOption())
    .option(...passwordFile)
    .action(async (name, flags) => (await import('./change.ts')).changePassword(name, flags))
  verb(user, 'demote <NAME>', 'Make a super user an ordinary user, to which ACLs apply (tidelog only).')
    .addOption(brokersOption())
    .action(async (name, flags) => (await import('./change.ts')).demoteUser(name, flags))
  verb(user, 'rm <NAME...>', 'Remove users and close their connections.')
    .alias('remove')
    .addOption(brokersOption())
    .addOption(yesOption())
    .action(async (names, flags) => (await import('./change.ts')).removeUsers(names, flags))
}
