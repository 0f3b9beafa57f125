/**
 * Checks that the ports of processes about to start are free, so that a conflict is reported before any process starts.
 */
import { type AddressInfo, createServer, type Server } from 'node:net'
import { bind, isAddressInUse, type WantedPort } from '../../platform/sockets/bind.ts'
import { type LocalNode, type PortKind, portOptions } from './layout.ts'

/** Throws unless every port is free. The error names the option that the port comes from. */
export async function checkPorts(nodes: readonly LocalNode[]): Promise<void> {
  for (const node of nodes) {
    for (const [listener, portOption] of Object.entries(portOptions)) {
      const port = node[listener as PortKind]
      if (port !== null) await tryPort({ host: 'localhost', port, portOption })
    }
  }
}

/** Binds the port, releases it and returns its number. Throws `LISTEN` if the port is in use. */
export async function tryPort(wanted: WantedPort): Promise<number> {
  const servers = await bind({ ...wanted, server: () => createServer() })
  const { port } = servers[0]!.address() as AddressInfo
  await Promise.all(servers.map(close))
  return port
}

/** Returns the first free port at or above `wanted.port` that is not in `taken`. */
export async function firstFreePort(wanted: WantedPort, taken: ReadonlySet<number> = new Set()): Promise<number> {
  for (let port = wanted.port; ; port++) {
    if (taken.has(port)) continue
    try {
      return await tryPort({ ...wanted, port })
    } catch (error) {
      if (!isAddressInUse(error) || port - wanted.port > attemptsMax) throw error
    }
  }
}

const attemptsMax = 1_000

const close = (server: Server) => new Promise(resolve => server.close(resolve))
