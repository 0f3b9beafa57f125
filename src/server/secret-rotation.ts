/**
 * Follows the file of the cluster secret. A new secret reaches the nodes at different times, so a node also keeps the
 * earlier ones until it restarts (decision 117).
 */
import { readFile, stat } from 'node:fs/promises'
import { nodeClock } from '../platform/clock.ts'
import type { Secret } from '../wire/peer-handshake.ts'
import { secretOf } from './peers/secret.ts'
import { secretBytesMin, secretIn } from './settings/cluster-settings.ts'
import type { Startup } from './startup.ts'

const checkEveryMs = 2_000
/** Beyond this many, a node forgets its oldest secret. */
const valuesMax = 8

/** Follows changes of the secret's file. Returns undefined without such a file, or if the cluster is one machine. */
export async function followSecret({ settings, log, opened }: Startup): Promise<Secret | undefined> {
  const { cluster, secretFile: path, oldSecret } = settings
  if (cluster?.secret == null || cluster.isOneMachine || path === undefined) return undefined
  const about = { component: 'peers' }
  const values = oldSecret === undefined ? [cluster.secret] : [oldSecret, cluster.secret]
  if (oldSecret !== undefined)
    log.warn(about, 'the old cluster secret is accepted while --old-cluster-secret-file is set')
  let current = cluster.secret
  let complaint = ''
  const check = async () => {
    try {
      // A second read of a pipe could block for ever.
      if (!(await stat(path)).isFile()) return
      const value = secretIn(await readFile(path))
      if (value === null) throw new Error(`it has fewer than ${secretBytesMin} characters`)
      complaint = ''
      if (!values.some(known => known.equals(value)) && values.push(value) > valuesMax) values.shift()
      if (current.equals(value)) return
      current = value
      log.info(about, 'read a new cluster secret; this node also accepts the old one until it restarts')
    } catch (error) {
      const { message } = error as Error
      if (message !== complaint) log.warn(about, `keeping the cluster secret, because ${path} is unusable: ${message}`)
      complaint = message
    }
  }
  await check()
  let isClosed = false
  const checkLater = () =>
    nodeClock.setTimer(checkEveryMs, async () => {
      await check()
      if (!isClosed) timer = checkLater()
    })
  let timer = checkLater()
  opened.defer(() => {
    isClosed = true
    timer.cancel()
  })
  return secretOf(values)
}
