/** Switches an admitted connection to frames, and passes each frame through the listener's checks to its route. */
import type { IncomingMessage } from 'node:http'
import { plainHost } from '../../../platform/sockets/address.ts'
import { framesProtocol } from '../../../wire/queue-frames.ts'
import { problem } from '../problem.ts'
import type { FoundRoute } from '../route.ts'
import type { FrameGate } from '../upgrades.ts'
import type { Exchange } from './exchange.ts'
import { FrameConnection, type FrameHost } from './frame-connection.ts'

interface FrameService extends Pick<FrameHost, 'limits' | 'clock'> {
  run(exchange: Exchange, found: FoundRoute): void
}

const onlyQueues = problem('UNKNOWN_PATH', 'frames serve only the paths of queues', 'see docs/http.md')

export function switchToFrames(
  request: IncomingMessage,
  head: Buffer,
  gate: FrameGate,
  { limits, clock, run }: FrameService,
): void {
  const { socket } = request
  if (socket.destroyed || socket.readableEnded) return void socket.destroy()
  const client = plainHost(socket.remoteAddress ?? '')
  socket.write(`HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: ${framesProtocol}\r\n\r\n`)
  const connection = new FrameConnection(request, head, {
    limits,
    clock,
    bounds: gate.bounds,
    serve(exchange, path) {
      const refusal = gate.refusal()
      const found = refusal === null ? gate.routeAt(path) : null
      if (found !== null) return run(exchange, found)
      exchange.release()
      gate.refuse(refusal ?? onlyQueues, given => exchange.refuse(given))
    },
    onViolation: why => gate.log.warn('frames', { client }, `closed the connection of a queue client: ${why}`),
  })
  gate.onOpen(() => connection.close())
}
