/**
 * The startup phases that prepare the engine's storage: the data directory, the object store, and a restore from that
 * store.
 */
import { noInodes, TidelogError } from '../base/errors.ts'
import type { Disk } from '../io/disk.ts'
import type { ObjectStore } from '../io/object-store.ts'
import { nodeClock } from '../platform/clock.ts'
import { nodeDisk } from '../platform/disk/disk.ts'
import { threadCalls } from '../platform/disk/file-calls.ts'
import { lacksInodes } from '../platform/disk/volume-stats.ts'
import { nodeRandom } from '../platform/random.ts'
import { liesIn, storeText } from '../platform/store/location.ts'
import { openStore } from '../platform/store/open.ts'
import { NativeAddOns } from './add-ons.ts'
import { labelDisk } from './data-dir/disks.ts'
import { checkJournalStore, checkJournalStoreName } from './data-dir/journal-store.ts'
import { openFoldersWarning } from './data-dir/open-folders.ts'
import { settleNodeId } from './data-dir/own-identity.ts'
import { settleStore } from './data-dir/restore.ts'
import { takeDataDir } from './data-dir/take-data-dir.ts'
import { withJournalOn } from './data-dir/two-disks.ts'
import type { PeerTransport } from './peers/transport.ts'
import type { Startup } from './startup.ts'

/**
 * Checks and locks the data directory. Returns the native add-ons, which stay open as long as the lock is held, or null
 * if this server uses none.
 */
export async function lockDataDir({ settings, host, log, opened }: Startup): Promise<NativeAddOns | null> {
  if (host.disk !== null) {
    checkJournalStoreName(settings.journalStore)
    return null
  }
  const misplaced = checkJournalStore(settings)
  if (misplaced !== null) log.warn({ component: 'store' }, misplaced)
  const { dataDir, acceptDataLoss, restore, shards, disks, journalDir } = settings
  const disk = disks === undefined ? null : { index: disks.indexOf(dataDir), count: disks.length }
  const warn = (message: string) => log.warn({ component: 'storage' }, message)
  const lock = await takeDataDir(dataDir, {
    acceptDataLoss,
    restore: restore !== false,
    isStateless: settings.isStateless === true,
    isMember: settings.cluster !== null,
    shards,
    disk,
    journalDir,
    warn,
  }).catch(async error => {
    // Check for exhausted inodes after any error: any step may need one, and SQLite hides the system's error.
    if (error instanceof Error && (await lacksInodes(dataDir))) error.message = `${noInodes}: ${error.message}`
    throw error
  })
  opened.defer(() => lock.release())
  if (!host.usesAddOns) return null
  const addOns = new NativeAddOns(settings.broker.settings, dataDir, lock, log.child({ component: 'storage' }))
  opened.defer(() => addOns.close())
  return addOns
}

export async function openObjectStore({ settings, host, log, opened }: Startup): Promise<ObjectStore | null> {
  if (settings.store === null) return null
  const store = await openStore(settings.store, process.env, { isKnown: true })
  if (store !== null) opened.defer(() => store.close())
  if (host.disk === null && liesIn(settings.store, settings.dataDir)) {
    const url = storeText(settings.store)
    if (settings.isStateless === true) {
      throw new TidelogError(
        'CONFIG',
        `the store ${url} is inside the data directory, which --stateless may lose; choose another --store`,
      )
    }
    log.warn({ component: 'store' }, `the store ${url} is inside the data directory, and would be lost with it`)
  }
  return store
}

/** Call once the data directory and the object store are open. */
export async function warnOfOpenFolders({ settings, host, log }: Startup): Promise<void> {
  const warning = host.disk === null ? await openFoldersWarning(settings) : null
  if (warning !== null) log.warn({ component: 'security' }, warning)
}

/** Checks the node id against the data directory. A directory that is to be restored is checked after the restore. */
export async function checkNodeId(startup: Startup): Promise<void> {
  const { restore, isStateless = false } = startup.settings
  if (startup.host.disk === null && (isStateless || !restore)) await settleId(startup)
}

export async function openDisk({ settings, host, log, signal }: Startup, addOns: NativeAddOns | null): Promise<Disk> {
  if (host.disk !== null) return host.disk
  const onUnsyncedFolders = (why: string) =>
    log.warn(
      { component: 'storage' },
      `this file system does not sync directories (${why}): a power loss may lose new files`,
    )
  const onCachedWrites = () =>
    log.info(
      { component: 'storage' },
      'the journal goes through the page cache, as this file system or the memory of this process allows no direct writes: producing takes more CPU',
    )
  await addOns?.prepare(signal)
  const calls = addOns?.calls ?? (() => threadCalls)
  const threadReads = () => addOns?.fetchThreads?.reads ?? null
  const diskAt = (path: string) => nodeDisk(path, { onUnsyncedFolders, onCachedWrites, threadReads, calls })
  const { dataDir, journalDir } = settings
  return journalDir === undefined ? diskAt(dataDir) : withJournalOn(diskAt(dataDir), diskAt(journalDir))
}

/** Compares the data directory with the object store, and restores it from there if the settings ask for that. */
export async function restoreFromStore(
  startup: Startup,
  deps: { readonly store: ObjectStore | null; readonly disk: Disk; readonly transport: PeerTransport | undefined },
): Promise<void> {
  const { settings, host, log, health, signal } = startup
  const { store, disk, transport } = deps
  if (store === null || host.disk !== null || settings.isStateless === true) return
  const onWait = (until: string | null) => health.waiting(until)
  await settleStore({ settings, store, disk, transport, clock: nodeClock, random: nodeRandom, log, onWait, signal })
  if (settings.restore) await settleId(startup)
}

async function settleId({ settings, log }: Startup): Promise<void> {
  await settleNodeId(settings, message => log.warn({ component: 'storage' }, message))
  const { dataDir, disks, nodeId } = settings
  if (disks === undefined) return
  await labelDisk(dataDir, { index: disks.indexOf(dataDir), count: disks.length, nodeId: nodeId?.nodeId ?? -1 })
}
