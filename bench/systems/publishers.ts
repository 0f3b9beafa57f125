/** Brokers with a protocol of text, set so that they sync before they acknowledge: a stream on each takes records from one connection. */
import { type ChildProcess, spawn } from 'node:child_process'
import { openSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { steadyPort } from '../../test/support/tidelog.ts'
import { findTool } from '../../test/support/tools.ts'
import { eventually, within } from '../../test/support/waiting.ts'
import { type Column, columns } from '../table/figures.ts'

const startMsMax = 20_000
const answerMsMax = 10_000
const stream = 'bench'

export interface Publisher extends AsyncDisposable {
  readonly column: Column
  readonly port: number
  readonly pid: number
  /** What a connection begins with. */
  readonly greeting: string
  /** A character that only acknowledgements have, each one once. */
  readonly mark: string
  record(valueBytes: number): string
  /** What takes it a second or so, and from how many connections it gets most done. */
  readonly flood: { readonly records: number; readonly connections: number }
  /** Takes all records away, and says how many those were. */
  empty(): Promise<number>
}

/** Null, after a word about it, where it is not installed. */
export async function startNats(folder: string): Promise<Publisher | null> {
  const port = await steadyPort()
  const config = join(folder, 'nats.conf')
  await mkdir(folder)
  await writeFile(
    config,
    `listen: "127.0.0.1:${port}"\njetstream: { store_dir: ${JSON.stringify(folder)}, sync_interval: always }\n`,
  )
  const child = await start('nats-server', 'NATS_SERVER', ['--config', config], folder, port)
  if (child === null) return null
  const greeting = 'CONNECT {"verbose":false}\r\nSUB ~ 1\r\n'
  const ask = async (what: string, body: string) => {
    const request = `PUB $JS.API.STREAM.${what}.${stream} ~ ${body.length}\r\n${body}\r\n`
    const answer = await say(port, `${greeting}${request}`, /^MSG .*\r\n(.*)\r\n/m)
    if (answer.includes('"error"')) throw new Error(`NATS: ${answer}`)
    return answer
  }
  await ask('CREATE', JSON.stringify({ name: stream, subjects: [stream], storage: 'file' }))
  return {
    column: columns.nats,
    port,
    pid: child.pid as number,
    greeting,
    mark: '~',
    flood: { records: 3_000, connections: 1 },
    record: valueBytes => `PUB ${stream} ~ ${valueBytes}\r\n${'x'.repeat(valueBytes)}\r\n`,
    empty: async () => Number(/"purged":(\d+)/.exec(await ask('PURGE', ''))?.[1]),
    [Symbol.asyncDispose]: () => end(child),
  }
}

/** Null, after a word about it, where it is not installed. */
export async function startRedis(folder: string): Promise<Publisher | null> {
  const port = await steadyPort()
  await mkdir(folder)
  const place = ['--bind', '127.0.0.1', '--port', String(port), '--dir', folder]
  // Its log alone, without snapshots of everything beside it.
  const synced = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', '']
  const child = await start('redis-server', 'REDIS_SERVER', [...place, ...synced], folder, port)
  if (child === null) return null
  const command = (...words: string[]) =>
    [`*${words.length}`, ...words.flatMap(word => [`$${word.length}`, word]), ''].join('\r\n')
  return {
    column: columns.redis,
    port,
    pid: child.pid as number,
    greeting: '',
    mark: '$',
    flood: { records: 100_000, connections: 16 },
    record: valueBytes => command('XADD', stream, '*', 'value', 'x'.repeat(valueBytes)),
    empty: async () => {
      const count = Number(await say(port, command('XLEN', stream), /^:(\d+)\r\n/))
      await say(port, command('DEL', stream), /^:(\d+)\r\n/)
      return count
    },
    [Symbol.asyncDispose]: () => end(child),
  }
}

async function start(
  name: string,
  variable: string,
  args: readonly string[],
  folder: string,
  port: number,
): Promise<ChildProcess | null> {
  const program = process.env[variable] || findTool(name)
  if (program === null) {
    console.log(`no ${name}: not on PATH, and ${variable} does not say where it is`)
    return null
  }
  const output = openSync(join(folder, 'output.log'), 'a')
  const child = spawn(program, args, { stdio: ['ignore', output, output] })
  process.once('exit', () => child.kill('SIGKILL'))
  let failure: string | null = null
  child.on('error', error => {
    failure = error.message
  })
  try {
    await eventually(startMsMax, `the start of ${name}`, async () => {
      if (failure !== null || child.exitCode !== null) throw new Error(`it ended: ${failure ?? child.exitCode}`)
      return say(port, 'PING\r\n', /(PONG)/).catch(() => null)
    })
    return child
  } catch (error) {
    console.log(`no ${name}: ${(error as Error).message}`)
    await end(child)
    return null
  }
}

async function end(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const closed = new Promise(resolve => child.once('close', resolve))
  child.kill('SIGKILL')
  await closed
}

/** What the answer has where the pattern has its first group. */
function say(port: number, words: string, pattern: RegExp): Promise<string> {
  const socket = connect({ port, host: '127.0.0.1' }, () => socket.write(words))
  const answer = new Promise<string>((resolve, reject) => {
    let heard = ''
    socket.setEncoding('latin1').on('data', text => {
      heard += text
      const [, found] = pattern.exec(heard) ?? []
      if (found !== undefined) resolve(found)
    })
    socket.on('error', reject)
    socket.on('close', () => reject(new Error(`no answer, but ${heard}`)))
  })
  return within(answerMsMax, 'an answer', answer).finally(() => socket.destroy())
}
