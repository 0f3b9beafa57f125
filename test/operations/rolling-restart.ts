/** One step of a rolling upgrade or downgrade, as docs/cluster.md describes it. */
import { Cli } from '../support/cli.ts'
import { ask } from '../support/http.ts'
import type { Machine } from '../support/machines.ts'
import { program } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import type { Program } from './program.ts'

export const administrator = { user: 'admin', password: 'low water' }
export const todays = { program, under: [] }

export async function restart(
  node: Machine,
  options: Parameters<Machine['restart']>[0],
  service: Program,
  user?: typeof administrator,
): Promise<void> {
  await node.restart(options)
  if (user === undefined) await new Cli(`127.0.0.1:${node.port}`).text(['cluster', 'health', '--wait', '1m'])
  else {
    // Only HTTP needs the password here, and the command would also send it to the Kafka listener.
    const headers = { authorization: `Basic ${btoa(`${user.user}:${user.password}`)}` }
    const status = async () => JSON.parse((await ask(node.httpPort, '/api/v1/cluster', { headers })).text).status
    await eventually(60_000, 'a healthy cluster', async () => (await status()) === 'healthy', 250)
  }
  await service.rebalance()
}
