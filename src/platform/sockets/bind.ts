/**
 * Binds one port on every address of a host. `localhost` is bound on both 127.0.0.1 and ::1, because clients may
 * resolve it to either. A failure throws `LISTEN`, with advice on how to fix it.
 *
 * macOS and Windows let one program bind a single address while another has bound all addresses, and give the
 * connections to the single address. There, a port is also in use if it accepts a connection.
 */
import { type AddressInfo, connect, createServer, type Server } from 'node:net'
import { systemCode, TidelogError } from '../../base/errors.ts'
import { type Address, addressText } from './address.ts'

/** The most attempts to find a free port. A port that is free on IPv4 may turn out to be in use on IPv6. */
const portAttemptsMax = 20

/**
 * The listen backlog, if the system allows one this large. A client that connects while the backlog is full is delayed
 * by a second.
 */
const waitingMax = 4096

/** A firewall may drop a connection to a free port instead of refusing it. */
const probeMsMax = 1_000
const loopbackOf: Readonly<Record<string, readonly string[]>> = { '0.0.0.0': ['127.0.0.1'], '::': ['127.0.0.1', '::1'] }

export interface WantedPort {
  readonly host: string
  /** 0 selects any free port. */
  readonly port: number
  /** The name of the option that set the port, for error messages. */
  readonly portOption: string
}

export interface BindOptions<S extends Server> extends WantedPort {
  /** Makes a server that does not listen yet; called once for each address. */
  readonly server: () => S
}

/** One server for each address of the host, all on the same port. */
export async function bind<S extends Server>(options: BindOptions<S>): Promise<S[]> {
  const { host, port } = options
  for (let attempt = 1; ; attempt++) {
    try {
      // `::` stands for all addresses of both families, also where the kernel has only IPv4.
      if (host === '::') return [(await listenIfPresent(options)) ?? (await listen({ ...options, host: '0.0.0.0' }))]
      return host.toLowerCase() === 'localhost' ? await bindLoopback(options) : [await listen(options)]
    } catch (error) {
      if (port !== 0 || !isAddressInUse(error) || attempt === portAttemptsMax) throw error
    }
  }
}

/** Whether binding failed because the port is already in use. */
export function isAddressInUse(error: unknown): boolean {
  return error instanceof TidelogError && (systemCode(error.cause) === 'EADDRINUSE' || isReserved(error.cause))
}

/** Windows has no privileged ports. It refuses those that Hyper-V has reserved, or a program has bound exclusively. */
const isReserved = (error: unknown) => process.platform === 'win32' && systemCode(error) === 'EACCES'

/** Binds both loopback addresses. The machine may have only IPv4 or only IPv6. */
async function bindLoopback<S extends Server>(options: BindOptions<S>): Promise<S[]> {
  const v4 = await listenIfPresent({ ...options, host: '127.0.0.1' })
  try {
    const port = v4 === null ? options.port : (v4.address() as AddressInfo).port
    const inV6 = { ...options, host: '::1', port }
    const v6 = v4 === null ? await listen(inV6) : await listenIfPresent(inV6)
    return [v4, v6].filter(server => server !== null)
  } catch (error) {
    v4?.close()
    throw error
  }
}

const familyMissing: ReadonlySet<string | null> = new Set(['EADDRNOTAVAIL', 'EAFNOSUPPORT', 'EINVAL'])

async function listenIfPresent<S extends Server>(options: BindOptions<S>): Promise<S | null> {
  try {
    return await listen(options)
  } catch (error) {
    if (error instanceof TidelogError && familyMissing.has(systemCode(error.cause))) return null
    throw error
  }
}

async function listen<S extends Server>(options: BindOptions<S>): Promise<S> {
  if (process.platform === 'linux') return listenUnchecked(options)
  // The trial chooses the port, and proves that the address which is probed belongs to this machine.
  const trial = await listenUnchecked({ ...options, server: () => createServer(socket => socket.destroy()) })
  const { address, port } = trial.address() as AddressInfo
  await new Promise(closed => trial.close(closed))
  for (const host of loopbackOf[address] ?? [address]) {
    if (!(await accepts({ host, port }))) continue
    const cause = Object.assign(new Error('another program accepts connections there'), { code: 'EADDRINUSE' })
    throw cannotListen({ host, port }, options.portOption, cause)
  }
  return listenUnchecked({ ...options, port })
}

function accepts(address: Address): Promise<boolean> {
  return new Promise(resolve => {
    const socket = connect({ ...address, timeout: probeMsMax })
    const end = (isAccepted: boolean) => {
      socket.destroy()
      resolve(isAccepted)
    }
    // A socket that is given the free port as its own connects to itself.
    socket.on('connect', () => end(socket.localPort !== address.port))
    socket.on('error', () => end(false)).on('timeout', () => end(false))
  })
}

function listenUnchecked<S extends Server>({ host, port, portOption, server: make }: BindOptions<S>): Promise<S> {
  return new Promise((resolve, reject) => {
    const server = make()
    const onError = (error: Error) => reject(cannotListen({ host, port }, portOption, error))
    server.once('error', onError)
    server.listen({ host, port, backlog: waitingMax }, () => {
      server.removeListener('error', onError)
      resolve(server)
    })
  })
}

function cannotListen(address: Address, portOption: string, error: Error): TidelogError {
  const where = addressText(address)
  const say = (what: string) => new TidelogError('LISTEN', `${where}: ${what}`, error)
  if (isReserved(error))
    return say(`the port is reserved by Windows or by another program; choose another --${portOption}`)
  switch (systemCode(error)) {
    case 'EADDRINUSE':
      return say(`the port is in use; stop the process that uses it, or choose another --${portOption}`)
    case 'EACCES':
      return say(`this user may not listen there; choose a --${portOption} above 1023`)
    case 'EADDRNOTAVAIL':
    case 'ENOTFOUND':
      return say('this machine does not have that address; check --host')
    default:
      return say(`cannot be listened on (${error.message})`)
  }
}
