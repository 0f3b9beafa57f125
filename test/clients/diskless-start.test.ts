/** A standalone broker whose start depends on the object store. No HTTP listener keeps its process alive meanwhile. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { Cli } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

it('a stateless broker starts with a first user and the users of a JAAS config', async () => {
  await using dir = await tempDir()
  const file = join(dir.path, 'admin')
  await writeFile(file, 'admin:a long password\n')
  const jaas = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="another one";'
  await using broker = await Tidelog.start({
    dataDir: join(dir.path, 'data'),
    flags: ['--stateless', '--store', join(dir.path, 'store'), '--first-user-file', file],
    set: { listeners: 'SASL_PLAINTEXT://127.0.0.1:0', 'sasl.enabled.mechanisms': 'PLAIN', 'sasl.jaas.config': jaas },
  })
  assert.match(broker.stderr, /created the super user admin/)
  assert.doesNotMatch(broker.stderr, /has not confirmed/)
})

it('a restarted broker has taken over its journal when it says that it is ready', async () => {
  await using dir = await tempDir()
  const options = { dataDir: join(dir.path, 'data'), flags: ['--store', join(dir.path, 'store')] }
  {
    await using before = await Tidelog.start(options)
    await new Cli(before.address).text(['topic', 'create', 'orders', '--config', 'tidelog.flush=store'])
    await before.stop()
  }
  // The log of a stop at the first moment shows what came before it.
  await using broker = await Tidelog.start(options)
  await broker.stop()
  assert.match(broker.stderr, /took over the journal[\s\S]*stopping/)
})
