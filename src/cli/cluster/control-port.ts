/**
 * The channel from `cluster add` to the `cluster start` process of a data directory: one line of JSON each way, on a
 * loopback port. The port and a token are in a file that only its owner can read, so other users of the machine cannot
 * add nodes.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { whileHeldSync } from '../../platform/disk/held-files.ts'
import { CliError } from '../terminal/failure.ts'
import type { LocalNode } from './layout.ts'
import type { NewNodeOptions } from './roster.ts'

export interface AddedNode extends LocalNode {
  readonly pid: number
}

type Response = { readonly node: AddedNode } | { readonly exitCode: CliError['exitCode']; readonly message: string }

export interface ControlPort extends Disposable {
  /** Writes the file with the port and the token. */
  publish(): void
}

const host = '127.0.0.1'
const lineBytesMax = 16_384
const pathIn = (dataDir: string) => join(dataDir, '.control')

export async function openControlPort(
  dataDir: string,
  add: (wishes: NewNodeOptions) => Promise<AddedNode>,
): Promise<ControlPort> {
  const token = randomUUID()
  const server = createServer(async socket => {
    socket.unref()
    const request = (await readLine(socket)) as { readonly token?: unknown; readonly wishes?: NewNodeOptions } | null
    if (request?.token !== token) return void socket.destroy()
    const response = await add(request.wishes ?? {}).then(
      (node): Response => ({ node }),
      (error: Error): Response => ({
        exitCode: error instanceof CliError ? error.exitCode : exitCodes.runtime,
        message: error.message,
      }),
    )
    socket.end(`${JSON.stringify(response)}\n`)
  })
  await once(server.unref().listen(0, host), 'listening')
  let isPublished = false
  return {
    publish() {
      const { port } = server.address() as AddressInfo
      writeFileSync(pathIn(dataDir), JSON.stringify({ port, token }), { mode: 0o600 })
      isPublished = true
    },
    [Symbol.dispose]() {
      server.close()
      if (isPublished) whileHeldSync(() => rmSync(pathIn(dataDir), { force: true }))
    },
  }
}

export async function askToAdd(dataDir: string, wishes: NewNodeOptions, waitMs: number): Promise<AddedNode> {
  const socket = await connectTo(dataDir, wishes)
  socket.setTimeout(waitMs, () => socket.destroy())
  const response = (await readLine(socket)) as Response | null
  socket.destroy()
  if (response === null)
    throw new CliError(exitCodes.runtime, 'tidelog cluster start has stopped or does not respond; see its log')
  if ('node' in response) return response.node
  throw new CliError(response.exitCode, response.message)
}

async function connectTo(dataDir: string, wishes: NewNodeOptions): Promise<Socket> {
  try {
    const { port, token } = JSON.parse(readFileSync(pathIn(dataDir), 'utf8'))
    const socket = connect({ host, port })
    await once(socket, 'connect')
    socket.write(`${JSON.stringify({ token, wishes })}\n`)
    return socket
  } catch {
    const todo = 'run tidelog cluster start and wait until it is ready, or name its --data-dir'
    throw new CliError(exitCodes.unreachable, `no cluster of this user runs in ${dataDir}; ${todo}`)
  }
}

/** Returns null if the other side sends no valid line of JSON. */
function readLine(socket: Socket): Promise<unknown> {
  return new Promise(resolve => {
    let text = ''
    socket.on('error', () => undefined).on('close', () => resolve(null))
    socket.setEncoding('utf8').on('data', (part: string) => {
      text += part
      if (text.length > lineBytesMax) return void socket.destroy()
      if (!text.includes('\n')) return
      try {
        resolve(JSON.parse(text))
      } catch {
        resolve(null)
      }
    })
  })
}
