/**
 * Backups over the Kafka port (`tidelog backup`): a client begins one, hears which files there are, reads them by their numbers in that
 * list, and ends it. It names no path, and gets nothing but what the list has. What it gets is everything that the node has, so it
 * must be allowed what the nodes of a cluster may do with each other.
 */
import type { Backups, Refusal } from '../../backup/backups.ts'
import { ropeOf } from '../../base/rope.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import type { Api } from '../../wire/api-keys.ts'
import {
  array,
  bool,
  int16,
  int32,
  int64,
  message,
  nullableString,
  records,
  string,
  struct,
  tagged,
  uint32,
} from '../../wire/messages/schema.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { type Handler, handler } from '../request/handler.ts'

/** `refusal` says why there is nothing else in an answer. */
const outcome = { errorCode: int16, refusal: nullableString }

export const beginBackupApi = peerApi(
  'BeginBackup',
  message({
    name: 'BeginBackupRequest',
    ...peerTable('beginBackup'),
    body: { canCopyStore: tagged(0, 0, bool, false) },
  }),
  message({
    name: 'BeginBackupResponse',
    ...peerTable('beginBackup'),
    body: {
      ...outcome,
      backup: int64,
      takenAtMs: int64,
      clusterId: string,
      nodeId: int32,
      nodes: int32,
      files: int32,
      hasDisklessTopics: tagged(0, 0, bool, false),
      /** The URL of the store to copy instead. No backup has begun then. */
      statelessStore: tagged(1, 0, string, ''),
    },
  }),
)

export const listBackupApi = peerApi(
  'ListBackup',
  message({ name: 'ListBackupRequest', ...peerTable('listBackup'), body: { backup: int64, from: int32 } }),
  message({
    name: 'ListBackupResponse',
    ...peerTable('listBackup'),
    body: {
      ...outcome,
      /** `end` is -1 for all of a file that never changes any more; else zeros follow it up to `bytes`. */
      files: array(struct({ path: string, end: int64, bytes: int64 })),
    },
  }),
)

export const readBackupApi = peerApi(
  'ReadBackup',
  message({
    name: 'ReadBackupRequest',
    ...peerTable('readBackup'),
    body: {
      backup: int64,
      wanted: array(struct({ file: int32, position: int64, /** -1 for none. */ checksumBefore: int64 })),
    },
  }),
  message({
    name: 'ReadBackupResponse',
    ...peerTable('readBackup'),
    body: {
      ...outcome,
      /** Of the first of those that were wanted; `end` is -1 where a file is not missed. */
      pieces: array(struct({ file: int32, position: int64, end: int64, checksum: uint32, bytes: records })),
    },
  }),
)

export const endBackupApi = peerApi(
  'EndBackup',
  message({ name: 'EndBackupRequest', ...peerTable('endBackup'), body: { backup: int64 } }),
  message({ name: 'EndBackupResponse', ...peerTable('endBackup'), body: outcome }),
)

const listedMax = 5_000
export const clusterAuthorizationFailed = 31
const done = { errorCode: 0, refusal: null }
const refused = ({ refusal }: Refusal) => ({ errorCode: -1, refusal })

const handlers: readonly Handler[] = [
  backupHandler(beginBackupApi, async (backups, { canCopyStore }, { parts, connection }) => {
    const { clusterId, nodeId } = parts.storage
    if (canCopyStore && parts.configs.isStateless === true)
      return { ...done, clusterId, statelessStore: parts.configs.facts?.().get('tidelog.store.url') ?? '' }
    const begun = await backups.begin()
    if ('refusal' in begun) return refused(begun)
    // Whoever was killed needs it no more.
    const onGone = () => void backups.end(begun.id)
    if (connection.signal.aborted) onGone()
    else connection.signal.addEventListener('abort', onGone, { once: true })
    const nodes = parts.storage.nodes().length
    return {
      ...done,
      backup: begun.id,
      takenAtMs: begun.takenAtMs,
      clusterId,
      nodeId,
      nodes,
      files: begun.files.length,
      hasDisklessTopics: parts.storage.topics().some(({ settings }) => settings.flush === 'store'),
    }
  }),
  backupHandler(listBackupApi, (backups, { backup, from }) => {
    const files = backups.files(backup)
    if ('refusal' in files) return refused(files)
    return { ...done, files: files.slice(from, from + listedMax).map(file => ({ ...file, end: file.end ?? -1 })) }
  }),
  backupHandler(readBackupApi, async (backups, { backup, wanted }) => {
    const pieces = await backups.read(
      backup,
      wanted.map(each => ({ ...each, checksumBefore: each.checksumBefore < 0 ? null : each.checksumBefore })),
    )
    if ('refusal' in pieces) return refused(pieces)
    return { ...done, pieces: pieces.map(piece => ({ ...piece, bytes: ropeOf(piece.bytes) })) }
  }),
  backupHandler(endBackupApi, async (backups, { backup }) => {
    // The client has all, and need not wait until what was kept for it is gone.
    void backups.end(backup)
    return done
  }),
]

export const backupHandlers: ReadonlyMap<number, Handler> = new Map(handlers.map(each => [each.api.key, each]))

type Request<A extends Api> = Parameters<Handler<A>['handle']>[0]

function backupHandler<A extends Api>(
  api: A,
  answer: (backups: Backups, request: Request<A>, context: RequestContext) => object | Promise<object>,
): Handler {
  const empty = {
    ...done,
    backup: 0,
    takenAtMs: 0,
    clusterId: '',
    nodeId: 0,
    nodes: 0,
    files: api === listBackupApi ? [] : 0,
    pieces: [],
  }
  return handler({
    api: api as Api,
    async handle(request, context) {
      const { access, storage } = context.parts
      if (!access.check(context.principal, accessRules.writeTxnMarkers, clusterResource)) {
        return {
          ...empty,
          errorCode: clusterAuthorizationFailed,
          refusal: 'a backup needs the CLUSTER_ACTION operation on the cluster',
        }
      }
      if (storage.backups === undefined)
        return { ...empty, ...refused({ refusal: 'there is nothing to back up here' }) }
      return { ...empty, ...(await answer(storage.backups, request as Request<A>, context)) }
    },
    failed: () => ({ ...empty, ...refused({ refusal: 'the backup failed on the broker; see its log' }) }),
  })
}
