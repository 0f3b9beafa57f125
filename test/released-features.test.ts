/** Queue jobs and the data of newer features, in the directories that `released-data.test.ts` opens. */
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { assertLevel13, continueLevel13, hasLevel13 } from './released/level-13.ts'
import { continueLevel14, hasLevel14 } from './released/level-14.ts'
import { continueLevel15, hasLevel15 } from './released/level-15.ts'
import { assertAuditTopic, assertLevel16, hasLevel16 } from './released/level-16.ts'
import { continueLevel17, hasLevel17 } from './released/level-17.ts'
import { assertDelayedJobs, delayMs, finishJobs } from './released/queues.ts'
import { describedSample, folderOf, releases, soonAfter } from './released/releases.ts'
import { unpack } from './support/archive.ts'
import { tempDir } from './support/temp-dir.ts'
import { Tidelog } from './support/tidelog.ts'

for (const release of releases)
  describe(`a data directory that release ${release} wrote`, () => {
    const folder = folderOf(release)

    for (const name of ['stopped', 'killed'] as const) {
      const { leftAtMs, contents } = describedSample(release, name)

      if ('mail' in contents.groups)
        it(`keeps its queue jobs and the data of newer features after the broker was ${name}`, async () => {
          await using dir = await tempDir()
          unpack(join(folder, `${name}.tar.gz`), dir.path)
          const startAfter = (atMs: number) => Tidelog.start({ dataDir: dir.path, httpPort: 0, env: soonAfter(atMs) })
          const lock = name === 'stopped' && hasLevel13(contents) ? 'kept' : 'lost'
          {
            await using tidelog = await startAfter(leftAtMs)
            await finishJobs(tidelog.httpPort, lock)
            if (hasLevel13(contents)) await assertLevel13(tidelog)
            if (hasLevel14(contents)) await continueLevel14(tidelog.httpPort)
            if (hasLevel15(contents)) await continueLevel15(tidelog.httpPort)
            if (hasLevel16(contents)) await Promise.all([assertLevel16(tidelog.httpPort), assertAuditTopic(tidelog)])
            if (hasLevel17(contents)) await continueLevel17(tidelog.httpPort)
          }
          await using tidelog = await startAfter(leftAtMs + delayMs)
          await assertDelayedJobs(tidelog.httpPort, lock)
          if (hasLevel13(contents)) await continueLevel13(tidelog)
        })
    }
  })
