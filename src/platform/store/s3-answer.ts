/** A response of an S3 server. */

import type { IncomingHttpHeaders } from 'node:http'
import type { PooledBuffer } from '../../base/buffer-pool.ts'
import type { Rope } from '../../base/rope.ts'

export interface S3Answer {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Rope
  /** Of the pieces that were asked for, if it came in them: held for whoever asked. */
  readonly memory?: readonly PooledBuffer[]
}
