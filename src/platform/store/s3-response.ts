/** A response of an S3 server. */

import type { IncomingHttpHeaders } from 'node:http'
import type { PooledBuffer } from '../../base/buffer-pool.ts'
import type { Rope } from '../../base/rope.ts'

export interface S3Response {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Rope
  /**
   * The pooled buffers of the requested `pieces`, if the response was read into them. Their ownership passes to the
   * caller.
   */
  readonly memory?: readonly PooledBuffer[]
}
