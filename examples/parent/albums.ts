/**
 * A parent job that waits for its children: an album is done when each of its photos is resized or has failed. The parent
 * keeps no state. Each time it runs, it looks its children up, adds the missing ones, and postpones itself if one is
 * unfinished. So it holds no slot and uses no attempt while it waits, and a crash at any point loses nothing.
 */
import type { Connection } from 'tidelog/queue'

/** Like every result, this may have 16,384 bytes as JSON. Store a larger one yourself. */
export interface Album {
  readonly resized: string[]
  readonly failed: string[]
}

/** How often a parent looks up each of its children. For many thousands, count them in your database instead. */
export const checkMs = 30_000
/** Results must be kept for longer than a parent waits, because a child without its result would run again. */
const keepResultsMs = 7 * 86_400_000

export async function startAlbums(
  tidelog: Pick<Connection, 'queue'>,
  resize: (photo: string) => Promise<string>,
  onError: (error: unknown) => void,
) {
  const settings = { attempts: 4, backoffMs: 900_000, keepResultsMs, keepUnfinished: true, onError }
  const queue = await tidelog.queue<{ album: string[]; photo: string }>('albums', { named: true, ...settings })
  queue.work({
    photo: job => resize(job.value),
    album: async (job): Promise<Album | undefined> => {
      const album: Album = { resized: [], failed: [] }
      const check = async (photo: string, at: number) => {
        // A child's id has the parent's partition and offset, which are never reused, unlike the parent's id.
        const id = `${job.partition}-${job.offset}-${at}`
        const child = await queue.get(id)
        // `ifUnfinished` prevents a duplicate child. An id alone would do that only for `idWindowMs`.
        if (child === null) await queue.add({ id, name: 'photo', value: photo, ifUnfinished: 'skip' })
        return { photo, child }
      }
      for (const { photo, child } of await Promise.all(job.value.map(check))) {
        if (child?.state === 'completed') album.resized.push(String(child.result))
        // A child that was cancelled is `finished`.
        else if (child?.state === 'dead' || child?.state === 'finished') album.failed.push(photo)
        else return void (await job.postpone(checkMs))
      }
      return album
    },
  })
  return queue
}
