/** Defines the arguments and options of `tidelog certs`. The implementation is in `issue.ts`. */
import type { Command } from 'commander'
import { verb } from '../terminal/options.ts'
import { wholeNumber } from '../terminal/values.ts'

const nodeHelp = `
The files are named after the first HOST: certs node a.example creates a.example.pem and a.example.key.
The CA (authority.pem and authority.key) is created if it does not exist. Keep its key off the nodes: anyone who has it
can impersonate any node. Run the command again to renew a certificate; the broker reloads the files without a restart.`

const clientHelp = `
For mTLS (ssl.client.auth). The client presents NAME.pem and NAME.key, and its principal is User:CN=NAME.`

export function define(program: Command): void {
  const certs = program.command('certs').description('Create a private CA, and certificates for nodes and clients.')
  const issued = (usage: string, description: string) =>
    verb(certs, usage, description)
      .option('--dir <DIR>', 'directory of the certificate files', 'certs')
      .option('--days <N>', 'validity period of the certificate', wholeNumber(1, 9999), 365)
  issued('node <HOST...>', 'Create a node certificate for these host names and IP addresses.')
    .addHelpText('after', nodeHelp)
    .action(async (hosts, flags) => (await import('./issue.ts')).issueFor({ name: hosts[0], hosts }, flags))
  issued('client <NAME>', 'Create a client certificate.')
    .addHelpText('after', clientHelp)
    .action(async (name, flags) => (await import('./issue.ts')).issueFor({ name, hosts: [] }, flags))
}
