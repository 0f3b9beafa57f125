/** `tidelog group config` against the real process. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Cli } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

it('group config sets, shows and resets the configs of a group that does not exist yet', async () => {
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({ dataDir: dir.path, textPort: 0 })
  const cli = new Cli(`127.0.0.1:${tidelog.port}`)
  const config = (...args: string[]) => ['group', 'config', 'senders', ...args]
  await cli.text(config('--add-config', 'tidelog.share.order=key', '--add-config', 'share.delivery.count.limit=8'))
  await tidelog.logs(/senders.*tidelog\.share\.order.*group configured/)
  await cli.text(config('--delete-config', 'share.delivery.count.limit'))
  const shown = await cli.text(config())
  assert.match(shown, /^tidelog\.share\.order\s+key\s+group$/m)
  assert.match(shown, /^share\.delivery\.count\.limit\s+5\s+default$/m)
  assert.match(
    (await cli.run(config('--delete-config', 'tidelog.share.ordr'))).stderr,
    /did you mean tidelog\.share\.order/,
  )
  assert.match((await cli.run(config('--add-config', 'tidelog.share.order=x'))).stderr, /one of none, key/)
})
