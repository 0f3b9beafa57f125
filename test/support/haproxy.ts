/** haproxy as a TCP or HTTP load balancer on loopback (Debian: package `haproxy`). */
import { spawn } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Command } from './cli.ts'
import { open } from './http.ts'
import { eventually } from './waiting.ts'

const startMsMax = 60_000

/** Gives each connection to the next of the nodes, and to another one if that refuses it. */
export function startHaproxy(dir: string, port: number, nodePorts: readonly number[]): Promise<AsyncDisposable> {
  return start(dir, port, [
    'listen kafka',
    `  bind 127.0.0.1:${port}`,
    '  mode tcp',
    '  balance roundrobin',
    '  option redispatch 1',
    '  timeout connect 5s',
    '  timeout client 10m',
    '  timeout server 10m',
    ...nodePorts.map(nodePort => `  server node-${nodePort} 127.0.0.1:${nodePort} check`),
  ])
}

/** `lines` are the rules and servers of its one proxy. */
export function startHttpHaproxy(dir: string, port: number, lines: readonly string[]): Promise<AsyncDisposable> {
  const timeouts = ['timeout connect 5s', 'timeout client 50s', 'timeout server 50s', 'retries 0']
  return start(dir, port, ['listen queues', `bind 127.0.0.1:${port}`, 'mode http', ...timeouts, ...lines])
}

async function start(dir: string, port: number, lines: readonly string[]): Promise<AsyncDisposable> {
  const file = join(dir, 'haproxy.cfg')
  await writeFile(file, `${['global', '  maxconn 200', ...lines].join('\n')}\n`)
  return startProxy('haproxy', ['-db', '-f', file], port)
}

/** Resolves when the program listens on `port`. */
export async function startProxy(program: string, args: readonly string[], port: number): Promise<AsyncDisposable> {
  const proxy = new Command(spawn(program, args))
  const probe = await eventually(startMsMax, `that ${program} listens`, () => {
    if (proxy.child.exitCode !== null) throw new Error(`${program} ended: ${proxy.stderr}`)
    return open(port).catch(() => null)
  })
  probe.destroy()
  return {
    async [Symbol.asyncDispose]() {
      proxy.child.kill('SIGKILL')
      await proxy.ended()
    },
  }
}
