/**
 * What nodes get through to each other: appends with their acknowledgements, and small messages to and fro, between two processes
 * on this machine. Beside it, in brackets, bare sockets that carry as many bytes.
 *
 *     node bench/peer.ts [SECONDS]
 */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import * as net from 'node:net'
import { pino } from 'pino'
import type { DiskId, NodeId, Offset, SegmentId, TopicId } from '../src/base/ids.ts'
import { ropeOf } from '../src/base/rope.ts'
import type { Batch } from '../src/chain/messages.ts'
import { batchOf } from '../src/chain/payload.ts'
import type { PeerMessage } from '../src/node/peer-messages.ts'
import { nodeClock } from '../src/platform/clock.ts'
import { nodeRandom } from '../src/platform/random.ts'
import { type PeerAddress, PeerNetwork } from '../src/server/peers/network.ts'
import type { PeerListener } from '../src/server/peers/types.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { readBatchHeader } from '../src/wire/record-batch.ts'
import { residentBytes } from '../test/support/resident-memory.ts'
import { printMachine } from './machine.ts'
import { cpuMs } from './process.ts'

const sender = 1 as NodeId
const receiver = 2 as NodeId
const inFlightBytesMax = 8 << 20
const smallBytes = 100
const megabyte = Buffer.alloc(1 << 20)

if (process.argv[2] === '--receive') await receive(Number(process.argv[3]))
else await measure(Number(process.argv[2] ?? 3) * 1000)

async function join(nodeId: NodeId, peers: PeerAddress[], listener: PeerListener): Promise<PeerNetwork> {
  const settings = { nodeId, listen: { host: '127.0.0.1', port: 0 }, peers, secret: null }
  const log = pino({ level: 'silent' })
  const joined = await PeerNetwork.listen(settings, {
    clock: nodeClock,
    random: nodeRandom,
    log,
    featureLevels: [1, 1],
  })
  const diskId = `d${nodeId}`.repeat(16) as DiskId
  const identity = { clusterId: 'c1'.repeat(16) as TopicId, diskId, incarnation: 1 }
  joined.open(identity, listener, async () => null)
  return joined
}

/** The other process: acknowledges appends, grants renewals, and echoes what comes over a bare socket. */
async function receive(port: number): Promise<void> {
  const peers = await join(receiver, [{ nodeId: sender, host: '127.0.0.1', port }], {
    gainPeer: () => {},
    losePeer: () => process.exit(),
    receive(from, message) {
      if (message.type === 'renew') {
        peers.send(from.nodeId, 'control', {
          ...message,
          type: 'granted',
          knownThrough: 1,
          full: [],
          wereFull: [],
          withoutStore: [],
          balance: null,
          leaseMs: 0,
        })
      } else if (message.type === 'chain' && message.message.type === 'append') {
        const { segment, epoch, batches } = message.message
        const { end } = batches.at(-1) as Batch
        peers.send(from.nodeId, 'control', { type: 'chain', message: { type: 'ack', segment, epoch, end } })
      }
    },
  })
  const bare = net.createServer({ noDelay: true }, socket => {
    let taken = 0
    socket.on('data', chunk => {
      if (chunk.length === smallBytes) socket.write(chunk)
      else {
        taken += chunk.length
        // As often as an append is acknowledged.
        for (; taken >= 1 << 20; taken -= 1 << 20) socket.write('.')
      }
    })
  })
  await once(bare.listen(0, '127.0.0.1'), 'listening')
  process.send?.((bare.address() as net.AddressInfo).port)
}

async function measure(forMs: number): Promise<void> {
  printMachine()
  const handlers = { onMessage: (_message: PeerMessage) => {}, onUp: () => {} }
  const isUp = new Promise<void>(resolve => {
    handlers.onUp = resolve
  })
  const peers = await join(sender, [], {
    gainPeer: () => handlers.onUp(),
    losePeer: () => {},
    receive: (_from, message) => handlers.onMessage(message),
  })
  const child = fork(import.meta.filename, ['--receive', String(peers.port)])
  const [barePort] = (await once(child, 'message')) as [number]
  const bare = net.connect({ port: barePort, host: '127.0.0.1', noDelay: true })
  await Promise.all([isUp, once(bare, 'connect')])

  const sizes = [
    ['1 batch of 1 MiB', 1, 1 << 20],
    ['16 batches of 64 KiB', 16, 64 << 10],
    ['256 batches of 4 KiB', 256, 4 << 10],
  ] as const
  for (const [name, count, batchBytes] of sizes) {
    const message = appendOf(count, batchBytes)
    const send = () => peers.send(receiver, 'data', message)
    const onTaken = (taken: () => void) => {
      handlers.onMessage = taken
    }
    const ours = await stream(forMs, child, send, onTaken)
    const theirs = await stream(forMs, child, () => bare.write(megabyte), onBareBytes(bare))
    console.log(`appends of ${name}: ${ours} (${theirs})`)
  }
  for (const inFlight of [1, 100]) {
    const renewal = {
      type: 'renew',
      incarnation: 1,
      sentAtMs: 1,
      isFull: false,
      wasFull: false,
      lacksStore: false,
      totalBytes: 0,
      freeBytes: 0,
      load: null,
      slowdown: 1,
      symptoms: [],
      awaited: [],
    } as const
    const small = Buffer.alloc(smallBytes)
    const ours = await exchange(
      forMs,
      inFlight,
      () => peers.send(receiver, 'control', renewal),
      taken => {
        handlers.onMessage = taken
      },
    )
    // Several at a time would run into each other.
    const theirs = inFlight > 1 ? '' : ` (${await exchange(forMs, 1, () => bare.write(small), onBareBytes(bare))})`
    console.log(`small messages, ${inFlight} at a time: ${ours}${theirs}`)
  }
  bare.destroy()
  await peers.close()
  child.kill()
}

/** Calls back for each byte (of an acknowledgement) or for each small message. */
function onBareBytes(bare: net.Socket): (taken: () => void) => void {
  return taken => {
    bare.removeAllListeners('data')
    bare.on('data', chunk => {
      for (let left = chunk.length === smallBytes ? 1 : chunk.length; left > 0; left--) taken()
    })
  }
}

function appendOf(count: number, batchBytes: number): PeerMessage {
  const batches = Array.from({ length: count }, (_, baseOffset) => {
    const bytes = buildBatch([{ value: Buffer.alloc(batchBytes - 80) }], { baseOffset })
    return batchOf({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) })
  })
  const partition = { topicId: '1a'.repeat(16) as TopicId, index: 0 }
  const place = { partition, segment: 7 as SegmentId, epoch: 3, segmentBase: 0 as Offset, commit: 0 as Offset }
  return { type: 'chain', message: { type: 'append', ...place, batches, producers: null } }
}

/** Sends a MiB at a time, with so much under way, and says what both processes needed for it. */
async function stream(
  forMs: number,
  child: ChildProcess,
  send: () => void,
  onTaken: (taken: () => void) => void,
): Promise<string> {
  const pids = [process.pid, child.pid as number] as const
  let sent = 0
  let taken = 0
  const run = async (ms: number) => {
    const untilMs = performance.now() + ms
    await new Promise<void>(resolve => {
      const fill = () => {
        while (performance.now() < untilMs && (sent - taken) << 20 < inFlightBytesMax) {
          sent++
          send()
        }
        if (sent === taken) resolve()
      }
      onTaken(() => {
        taken++
        fill()
      })
      fill()
    })
  }
  await run(forMs / 4)
  const startMs = performance.now()
  const start = taken
  const cpu = pids.map(cpuMs)
  await run(forMs)
  const count = taken - start
  const spent = pids.map((pid, i) => ((cpuMs(pid) - (cpu[i] as number)) / count).toFixed(2))
  const rate = ((count / (performance.now() - startMs)) * 1000).toFixed(0)
  const resident = (residentBytes(child.pid as number) / 2 ** 20).toFixed(0)
  return `${rate} MiB/s, CPU ms per MiB ${spent.join(' + ')}, receiver ${resident} MiB`
}

/** So many small messages under way at any time; the next is sent when one is answered. */
async function exchange(
  forMs: number,
  inFlight: number,
  send: () => void,
  onTaken: (taken: () => void) => void,
): Promise<string> {
  const times: number[] = []
  const sentAt: number[] = []
  const startMs = performance.now()
  await new Promise<void>(resolve => {
    const next = () => {
      sentAt.push(performance.now())
      send()
    }
    onTaken(() => {
      times.push(performance.now() - (sentAt.shift() as number))
      if (performance.now() - startMs < forMs) next()
      else if (sentAt.length === 0) resolve()
    })
    for (let i = 0; i < inFlight; i++) next()
  })
  times.sort((a, b) => a - b)
  const [median, p99] = [0.5, 0.99].map(share =>
    ((times[Math.floor(times.length * share)] as number) * 1000).toFixed(0),
  )
  const rate = ((times.length / forMs) * 1000).toFixed(0)
  return `${rate}/s, median ${median} µs, p99 ${p99} µs`
}
