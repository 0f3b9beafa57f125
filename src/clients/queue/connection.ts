/** `connect()`: lets a program use the job queues of a remote broker or cluster over HTTP. */
import { TidelogError } from '../../base/errors.ts'
import { type ConnectOptions, HttpClient } from './http-client.ts'
import { HttpTransport } from './http-transport.ts'
import { OpenQueues } from './open-queues.ts'
import { queueOpener } from './queue.ts'
import type { OpenQueue } from './queue-types.ts'

export interface Connection extends AsyncDisposable {
  readonly queue: OpenQueue
  /** Stops the workers of all queues gracefully, and then closes the queues and the sockets. */
  close(): Promise<void>
}

/**
 * Creates a connection, which sends nothing before the first `queue()`. Given several URLs of one cluster, it uses one
 * node until that node fails, and then the next. Throws `CONFIG` for an invalid URL or option.
 *
 *     await using tidelog = connect('https://a.example:8080', { user: 'mailer', password })
 *     const mail = await tidelog.queue<Mail>('mail')
 */
export function connect(
  urls: string | URL | null | readonly (string | URL | null)[],
  options: ConnectOptions = {},
): Connection {
  const client = new HttpClient(Array.isArray(urls) ? urls : [urls], options)
  const open = new OpenQueues()
  const transport = (timeoutMs: number, report: (error: unknown) => void) => {
    if (closing !== null) throw new TidelogError('CLOSED', 'The connection is closed.')
    return new HttpTransport(client, timeoutMs, report)
  }
  let closing: Promise<void> | null = null
  const closeQueues = () => {
    closing ??= Promise.all([...open.queues].map(queue => queue.close())).then(() => client.close())
    return closing
  }
  const close = () => open.afterWorkers(closeQueues)
  return { queue: queueOpener({ transport, open }), close, [Symbol.asyncDispose]: close }
}
