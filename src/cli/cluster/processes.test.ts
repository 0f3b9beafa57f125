/** The supervisor with processes that only behave like nodes: they say that they are ready, and stop when they are asked, or do not. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { within } from '../../../test/support/waiting.ts'
import { runProcesses } from './processes.ts'

const standIn = `
  process.on('SIGTERM', () => { if (process.argv[1] !== 'deaf') { console.error('stopping'); process.exit(0) } })
  process.on('disconnect', () => process.exit(0))
  console.log('tidelog ready kafka=localhost:1 data=.')
  console.error('{"msg":"a line of the log"}')
  setInterval(() => {}, 1000)`

/** Two nodes, and everything that is told of them; `seen` resolves when something of the kind has been. */
function run(first = 'usual') {
  const told: string[] = []
  const watchers = new Set<() => void>()
  const tell = (text: string) => {
    told.push(text)
    for (const watcher of watchers) watcher()
  }
  const seen = (wanted: RegExp, times = 1) =>
    within(
      20_000,
      () => `${wanted} (told: ${told.join('; ')})`,
      new Promise<void>(resolve => {
        const check = () => told.filter(text => wanted.test(text)).length >= times && resolve()
        watchers.add(check)
        check()
      }),
    )
  let pids: ReadonlyMap<number, number> = new Map()
  let stop = () => {}
  const command = (how: string) => [process.execPath, '-e', standIn, how] as const
  const ended = runProcesses(
    {
      commands: new Map([
        [1, command(first)],
        [2, command('usual')],
      ]),
      restarts: true,
      environmentOf: () => process.env,
      onLine: (node, line) => tell(`${node} | ${line}`),
      say: tell,
      onStarted: all => {
        pids = all
      },
      onWhole: again => tell(again ? 'whole again' : 'whole'),
    },
    ask => {
      stop = ask
    },
  )
  return { ended, seen, stop: () => stop(), pidOf: (node: number) => pids.get(node) as number, told }
}

describe('the processes of a local cluster', () => {
  it('have their output labelled by node, are restarted when killed, and stop gracefully', async () => {
    const { ended, seen, stop, pidOf, told } = run()
    await seen(/^whole$/)
    await seen(/^2 \| .*a line of the log/)
    process.kill(pidOf(2), 'SIGKILL')
    await seen(/^node 2 ended \(SIGKILL\)/)
    await seen(/^whole again$/)
    process.kill(Number(/node 2 now has the process id (\d+)/.exec(told.join())?.[1]), 'SIGKILL')
    await seen(/^whole again$/, 2)
    stop()
    assert.equal(await ended, 0)
    assert.equal(told.filter(text => text.endsWith('| stopping')).length, 2)
  })

  it('are killed at a second stop request if they ignore the first', async () => {
    const { ended, seen, stop } = run('deaf')
    await seen(/^whole$/)
    stop()
    await seen(/^2 \| stopping/)
    stop()
    assert.equal(await ended, 0)
    await seen(/^node 1 has not stopped yet and is killed/)
  })
})
