/** haproxy as a TCP load balancer on loopback (Debian: package `haproxy`). */
import { spawn } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Command } from './cli.ts'
import { open } from './http.ts'
import { eventually } from './waiting.ts'

const startMsMax = 60_000

/** Gives each connection to the next of the nodes, and to another one if that refuses it. */
export async function startHaproxy(dir: string, port: number, nodePorts: readonly number[]): Promise<AsyncDisposable> {
  const file = join(dir, 'haproxy.cfg')
  const config = [
    'global',
    '  maxconn 200',
    'listen kafka',
    `  bind 127.0.0.1:${port}`,
    '  mode tcp',
    '  balance roundrobin',
    '  option redispatch 1',
    '  timeout connect 5s',
    '  timeout client 10m',
    '  timeout server 10m',
    ...nodePorts.map(nodePort => `  server node-${nodePort} 127.0.0.1:${nodePort} check`),
  ]
  await writeFile(file, `${config.join('\n')}\n`)
  const haproxy = new Command(spawn('haproxy', ['-db', '-f', file]))
  const probe = await eventually(startMsMax, 'that haproxy listens', () => {
    if (haproxy.child.exitCode !== null) throw new Error(`haproxy ended: ${haproxy.stderr}`)
    return open(port).catch(() => null)
  })
  probe.destroy()
  return {
    async [Symbol.asyncDispose]() {
      haproxy.child.kill('SIGKILL')
      await haproxy.ended()
    },
  }
}
