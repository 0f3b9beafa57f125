/** No option of any command drops a value silently when it is repeated. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import type { Command, Option } from 'commander'
import { buildProgram } from '../src/cli/program.ts'
import { Cli } from './support/cli.ts'
import { tempDir } from './support/temp-dir.ts'
import { Tidelog } from './support/tidelog.ts'

const leavesOf = (command: Command, words: string[] = []): [string[], Command][] =>
  command.commands.length === 0
    ? [[words, command]]
    : command.commands.flatMap(one => leavesOf(one, [...words, one.name()]))

/** Two different values that the option accepts. */
function samplesOf({ argChoices = [], parseArg, long }: Option): string[] {
  const forms = ['N', 'Ns', 'aN=b', 'N,1', 'N,1,1', 't/0/N'].flatMap(form => ['1', '2'].map(n => form.replace('N', n)))
  const accepted = [...argChoices, ...forms, 'committed', 'uncommitted', 'first-user', 'less-access'].filter(text => {
    try {
      parseArg?.(text, undefined)
      return true
    } catch {
      return false
    }
  })
  assert.ok(accepted.length > 1 || argChoices.length === 1, `this test needs two values for ${long}`)
  return accepted.slice(0, 2)
}

/** What the command would get and say. It does not run. */
async function parse(words: readonly string[], options: readonly string[]) {
  const warnings: string[] = []
  const program = await buildProgram(
    name => name === words[0],
    async (_, logged) => void warnings.push(...logged),
  )
  const [, command] = leavesOf(program).find(([path]) => isDeepStrictEqual(path, words)) ?? assert.fail()
  command.configureOutput({ outputError: text => warnings.push(text) })
  if (words[0] !== 'start') command.action(() => {})
  for (const option of command.options) option.mandatory = false
  // With an address, the command does not open its client config.
  if (command.options.some(({ long }) => long === '--brokers')) command.setOptionValue('brokers', 'unused')
  for (const operand of command.registeredArguments) operand.argOptional()
  await program.parseAsync([...words, ...options], { from: 'user' })
  return { values: command.opts(), warnings }
}

it('every repeated command-line option keeps both values, or keeps the last and warns', async () => {
  const program = await buildProgram(() => true, assert.fail as never)
  const wrong: string[] = []
  let count = 0
  for (const [words, command] of leavesOf(program)) {
    for (const option of command.options.filter(one => one.required || one.optional)) {
      const [first, last] = samplesOf(option).map(text => `${option.long}=${text}`)
      if (first === undefined || last === undefined) continue
      const once = await parse(words, [last])
      const twice = await parse(words, [first, last])
      const isDropped = isDeepStrictEqual(once.values, twice.values)
      if (once.warnings.length > 0 || twice.warnings.length !== Number(isDropped))
        wrong.push(`${words.join(' ')} ${option.long}`)
      count++
    }
  }
  assert.ok(count > 400, `${count} options`)
  assert.equal(wrong.length, 0, `${wrong.length} of ${count}: ${wrong.join(', ')}`)
})

for (const [words, options, dropped] of [
  ['topic ls', '-b a --bootstrap-server b', '--brokers'],
  ['topic ls', '--command-config a --client-config b', '--client-config'],
  ['consume', '-o 5 --from-beginning', '--offset'],
  ['topic create', '--config a=1 --config b=1 --config a=2', '--config a'],
  ['start', '--set a=1 --set a=2', '--set a'],
  // A wrapper's selection must not widen a step that cannot be undone.
  ['link promote', '--topics .* --topics a', '--topics'],
  ['topic trim', '-p 0 -p 1', '--partition'],
  ['topic ls', '-b a -b a', null],
] as const) {
  it(`the CLI warns about a repeated option only if it drops a value: ${words} ${options}`, async () => {
    const { warnings } = await parse(words.split(' '), options.split(' '))
    assert.deepEqual(
      warnings.map(text => text.split(' is repeated')[0]),
      dropped === null ? [] : [dropped],
    )
  })
}

it('repeated ACL and header options keep every value, and a repeated --log-level keeps the last', async () => {
  await using dir = await tempDir()
  const flags = ['--log-level', 'error', '--log-level', 'warn']
  const env = { TIDELOG_FIRST_USER: 'admin:low-water' }
  await using broker = await Tidelog.start({ dataDir: join(dir.path, 'data'), flags, env })
  assert.match(broker.stderr, /^\{.*"level":"warn".*--log-level is repeated/m)
  const file = join(dir.path, 'client.properties')
  writeFileSync(file, 'security.protocol=SASL_PLAINTEXT\nsasl.username=admin\nsasl.password=low-water')
  const cli = new Cli(broker.address, { TIDELOG_CLIENT_CONFIG: file })
  await cli.text('acl add eve read --topic a --topic b --topic c --host ::1 --host 127.0.0.1 --deny'.split(' '))
  const listed = await cli.run('acl ls --topic a --topic b --topic a --user eve --user bob -o json -o name'.split(' '))
  assert.deepEqual(listed, {
    code: 0,
    stdout: ['a', 'a', 'b', 'b'].map(name => `deny User:eve read topic ${name}\n`).join(''),
    stderr: 'tidelog: --output is repeated, and only its last value is used\n',
  })
  await cli.text('topic create t --partitions 1'.split(' '))
  assert.doesNotMatch((await cli.run('produce t -v x -H a=1 -H a=2'.split(' '))).stderr, /repeated/)
  assert.match(await cli.text('consume t -f %h'.split(' ')), /a=1.*a=2/)
})
