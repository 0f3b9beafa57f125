/**
 * The shape of the code base, kept by tests: modules import in one direction, what must be deterministic touches nothing of
 * the machine, files stay readable. docs/internals/architecture.md says what each module is for.
 */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { isBuiltin } from 'node:module'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { nestjsPeers } from '../scripts/client-packages.ts'
import { filesIn, type Import, lineOf, parseSource, root, type Source, sourcesIn, targetOf } from './support/source.ts'

const cores = ['base', 'io', 'wire', 'security', 'log', 'raft', 'chain', 'cluster', 'node', 'objects']
const belowEngine = [...cores, 'config', 'restore']
const pure = [...belowEngine, 'queues', 'engine', 'coordinator', 'broker', 'services', 'assembly', 'link']

/** Each module and the other modules that it may import. */
const modules: Readonly<Record<string, readonly string[]>> = {
  base: [],
  io: ['base'],
  wire: ['base', 'io'],
  security: ['base', 'io', 'wire'],
  log: ['base', 'io', 'wire'],
  raft: ['base', 'io', 'wire'],
  queues: ['base', 'io', 'wire'],
  chain: ['base', 'io', 'wire', 'log'],
  cluster: ['base', 'io', 'wire', 'security', 'log', 'raft', 'chain'],
  node: ['base', 'io', 'wire', 'security', 'log', 'raft', 'chain', 'cluster'],
  objects: ['base', 'io', 'wire', 'security', 'log', 'raft', 'chain', 'cluster', 'node'],
  config: ['base', 'io', 'wire', 'security', 'chain', 'cluster', 'node'],
  restore: [...cores, 'config'],
  engine: belowEngine,
  coordinator: ['base', 'io', 'wire', 'queues', 'chain', 'cluster', 'objects', 'config', 'engine'],
  broker: [...belowEngine, 'queues', 'engine', 'coordinator'],
  services: [...belowEngine, 'queues', 'engine', 'coordinator', 'broker'],
  assembly: [...belowEngine, 'queues', 'engine', 'coordinator', 'broker', 'services'],
  link: ['base', 'io', 'wire', 'log', 'config', 'broker', 'services'],
  formats: ['base', 'io', 'wire'],
  platform: [...pure, 'formats'],
  server: [...pure, 'platform'],
  clients: ['base', 'io', 'wire', 'platform'],
  nestjs: ['base', 'platform', 'clients'],
  embed: [...pure, 'platform', 'server', 'clients'],
  cli: [...pure, 'formats', 'platform', 'server', 'clients', 'embed'],
  // It runs in the browser, and shares only the types of responses and `sharedWithConsole` with the broker.
  console: [],
  // It lies beside src/.
  sim: [...pure, 'clients'],
}

const sharedWithConsole = 'src/base/byte-order-mark.ts'

/**
 * Modules whose folders have a fixed order: a folder imports only from those before it. `.` stands for the files at the top
 * of the module.
 */
const folderOrders: Readonly<Record<string, readonly string[]>> = {
  log: [
    'disk',
    'journal',
    'producers',
    'segments',
    'reading',
    'flushing',
    'crash-recovery',
    '.',
    'repair',
    'compaction',
  ],
}

/** Files beside the modules: the entry points for programs that embed tidelog. */
const clientEntryPoints = ['src/queue.ts', 'src/kafka.ts']
const entryPoints: ReadonlySet<string> = new Set(['src/index.ts', 'src/testing.ts', ...clientEntryPoints])

/** Modules that run in the simulator: everything they know of the world comes through io/. */
const pureModules: ReadonlySet<string> = new Set(pure)

/** The Kafka client without its driver for Node. The simulator runs it too. */
const isClientCore = (path: string) => /^src\/clients\/(?:shared\/|kafka\/(?!node\/))/.test(path)

/**
 * What pure modules may have of Node: things that compute, and nothing that a run could depend on; and what loads a package that may
 * be missing, where the result is the same without it.
 */
const pureBuiltins: ReadonlySet<string> = new Set(['node:buffer', 'node:module'])

/** A pure module that hashes; what draws chance there is found by its name. */
const hashingModule = 'security'

const impurities: Readonly<Record<string, RegExp>> = {
  'reads the clock; take a Clock':
    /\bDate\.now\b|\bnew Date\(\s*\)|(?<![\w.]|\bnew )Date\(|\bperformance\.|\bprocess\.hrtime\b/g,
  'sets a timer; take a Clock': /\b(?:setTimeout|setInterval|setImmediate|AbortSignal\.timeout)\b/g,
  'draws chance; take a Random or a Prng': /\bMath\.random\b|\brandom(?:Bytes|UUID|Int|Fill)\b|(?<![\w.#])crypto\./g,
  'reaches for the process; take what it needs as an argument': /(?<![\w.#])process\./g,
  'writes to the terminal; return data or call back': /(?<![\w.#])console\./g,
}

/** Other customary ways to mark test support. */
const supportNames = /[./](?:test-\w+|fakes|mocks|fixtures)[./]/

/** The test support that simulators may import. */
const simulatorFakes = [
  'sim/testing/',
  'src/io/testing/',
  'src/broker/testing/shared-connection.ts',
  'src/chain/testing/lent-batches.ts',
  'src/link/testing/model-source.ts',
  'src/node/testing/disk-image.ts',
]

const filesMax = 35
/** One file for each Kafka API, twice. */
const largeFolders: ReadonlySet<string> = new Set(['src/broker/handlers', 'src/wire/messages'])

/** Words that earlier code used in identifiers, each with the term to use instead. */
const retiredWords: readonly (readonly [words: RegExp, instead: string])[] = [
  [/^doors?$/, 'listener or gateway'],
  [/^(?:life|lives)$/, 'incarnation, generation or lifetime'],
  [/^archiv/, 'tiering or uploaded'],
  [/^releaser$/, 'local retention'],
  [/^leavers?$/, 'tiering disablement'],
  [/^guests?$/, 'unauthenticated connection or joining node'],
  [/^crowd$/, 'connection counts'],
  [/^look(?:ed|ing)?$/, 'check, lookup or validation'],
  [/^unfold/, 'decompress'],
  [/^rot(?:s|ten|ted)?$/, 'corruption'],
  [/^mend/, 'repair'],
  [/^patience$/, 'retry policy'],
  [/^misdeeds?$/, 'violation'],
  [/^(?:somebody|anybody|everybody|nobody|whoever)$/, 'the client, node or operator'],
]

/** These have a retired word and stay, because they are released. */
const releasedNames: ReadonlySet<string> = new Set([
  // A metric's label, and a field of HTTP responses.
  ...['door', 'doors'],
  // Metadata commands, and a segment's field in them.
  ...['beginLife', 'setArchived', 'forgetArchive', 'archive'],
  // Fields of the identity file.
  ...['isGuest', 'newLife'],
])

/** Spelt in parts, so that this file does not find itself. */
const marks = new RegExp(`\\b(?:${['TO' + 'DO', 'FIX' + 'ME', 'XX' + 'X', 'HA' + 'CK'].join('|')})\\b`, 'g')
const escapes = new RegExp(['@ts-' + 'ignore', '@ts-' + 'nocheck', 'biome-' + 'ignore-all'].join('|'), 'g')

interface Manifest {
  readonly dependencies: Readonly<Record<string, string>>
  readonly devDependencies: Readonly<Record<string, string>>
}

const sources = [...sourcesIn('src'), ...sourcesIn('sim')]
const tests = [...sourcesIn('test'), ...sourcesIn('bench')]
/** The simulators are held to the rules of the product, and so are their fakes. */
const shipped = sources.filter(({ path }) => !isTest(path) || isSimulatorFake(path))

function isTest(path: string): boolean {
  return path.endsWith('.test.ts') || path.includes('/testing/')
}

function isSimulatorFake(path: string): boolean {
  return simulatorFakes.some(start => path.startsWith(start)) && !path.endsWith('.test.ts')
}

/** The module of a path under src/ or sim/, null for what is in none. */
function moduleOf(path: string): string | null {
  return path.startsWith('sim/') ? 'sim' : (/^src\/([^/]+)\//.exec(path)?.[1] ?? null)
}

/** Fails with every finding on a line of its own. */
function assertNone(rule: string, findings: readonly string[]): void {
  assert.ok(findings.length === 0, `${rule}\n${findings.map(finding => `  ${finding}`).join('\n')}`)
}

const at = (source: Source, line: number) => `${source.path}:${line}`

function eachImport(from: readonly Source[], check: (source: Source, entry: Import) => string | null): string[] {
  return from.flatMap(source =>
    source.imports.flatMap(entry => {
      const problem = check(source, entry)
      return problem === null ? [] : [`${at(source, entry.line)} ${problem}`]
    }),
  )
}

describe('the code base', () => {
  it('has only the listed modules as folders in src/', () => {
    const strangers = sources.filter(
      ({ path }) => modules[moduleOf(path) ?? ''] === undefined && !entryPoints.has(path),
    )
    assertNone(
      `src/ holds the modules ${Object.keys(modules).join(', ')}; a new one needs a line in this test and in docs/internals/architecture.md:`,
      strangers.map(({ path }) => path),
    )
  })

  it('lets each module import only from the modules below it', () => {
    const findings = eachImport(shipped, (source, entry) => {
      const from = moduleOf(source.path)
      const target = targetOf(source, entry)
      if (from === null || target === null) return null
      const to = moduleOf(target)
      if (to === from || (from === 'console' && (entry.isTypeOnly || target === sharedWithConsole))) return null
      if (from === 'nestjs' && clientEntryPoints.includes(target)) return null
      if (to !== null && modules[from]?.includes(to)) return null
      return `${from} imports ${target}; it may import from ${modules[from]?.join(', ') || 'nothing'}`
    })
    assertNone('Each module imports only from those before it:', findings)
  })

  it('imports nothing from sim/ or conformance/ in src/, even in tests', () => {
    const inSrc = sources.filter(({ path }) => path.startsWith('src/'))
    const findings = eachImport(inSrc, (source, entry) => {
      const target = targetOf(source, entry)
      return target !== null && /^(?:sim|conformance)\//.test(target) ? `imports ${target}` : null
    })
    assertNone('A fake belongs beside its interface, and a test that needs a simulator in sim/:', findings)
  })

  it("lets the Kafka client's core import only base/, io/, wire/ and itself, and no package", () => {
    const core = shipped.filter(({ path }) => isClientCore(path))
    const findings = eachImport(core, (source, entry) => {
      const target = targetOf(source, entry)
      if (target === null) return isBuiltin(entry.specifier) ? null : `imports ${entry.specifier}`
      return isClientCore(target) || /^src\/(?:base|io|wire)\//.test(target) ? null : `imports ${target}`
    })
    assertNone("The client's core gets everything else from its Host:", findings)
  })

  it("lets the command line import only the Kafka client's types, its inner API and its host", () => {
    const commands = shipped.filter(({ path }) => moduleOf(path) === 'cli')
    const findings = eachImport(commands, (source, entry) => {
      const target = targetOf(source, entry) ?? ''
      return /^src\/clients\/kafka\/(?!api\/|inner\/|node\/host\.ts$)/.test(target) ? `imports ${target}` : null
    })
    assertNone('What a command needs of the client belongs in clients/kafka/inner/:', findings)
  })

  it("lets the simulator import no client but the Kafka client's core", () => {
    const simulator = shipped.filter(({ path }) => moduleOf(path) === 'sim')
    const findings = eachImport(simulator, (source, entry) => {
      const target = targetOf(source, entry)
      return target !== null && moduleOf(target) === 'clients' && !isClientCore(target) ? `imports ${target}` : null
    })
    assertNone('The rest of clients/ uses real sockets and timers:', findings)
  })

  it('imports no test code from product code', () => {
    const findings = eachImport(shipped, (source, entry) => {
      const target = targetOf(source, entry)
      const mayUseFakes = moduleOf(source.path) === 'sim' || isSimulatorFake(source.path)
      if (target === null || (mayUseFakes && isSimulatorFake(target))) return null
      return isTest(target) ? `imports ${target}` : null
    })
    assertNone('Only tests import what is for tests:', findings)
  })

  it('keeps test support in testing/ folders', () => {
    const targetsOf = (from: readonly Source[]) =>
      new Set(from.flatMap(source => source.imports.map(entry => targetOf(source, entry))))
    const usedByProduct = targetsOf(shipped)
    const usedByTests = targetsOf([...sources.filter(({ path }) => isTest(path)), ...tests])
    const misplaced = sources.filter(({ path, imports }) => {
      if (isTest(path) || entryPoints.has(path)) return false
      const isOnlyForTests = usedByTests.has(path) && !usedByProduct.has(path)
      return isOnlyForTests || supportNames.test(path) || imports.some(({ specifier }) => specifier === 'node:test')
    })
    assertNone(
      'Under src/ and sim/, a file that serves only tests is a *.test.ts file or is in a testing/ folder:',
      misplaced.map(({ path }) => path),
    )
  })

  it('constructs the class Broker in one file only', () => {
    const builders = [...sources, ...tests].filter(({ code }) => /\bnew Broker\(/.test(code))
    assert.deepEqual(
      builders.map(({ path }) => path),
      ['src/assembly/broker.ts'],
    )
  })

  it('has no import cycle between files, even through type imports', () => {
    assertNone(
      'These files import each other in a cycle; what they share belongs in a file of its own:',
      cycles(shipped).map(cycle => cycle.join(' → ')),
    )
  })

  it('has no import cycle between folders, even through type imports', () => {
    assertNone(
      'These folders import each other in a cycle; move what they share below both:',
      folderCycles(shipped).map(cycle => cycle.join(' → ')),
    )
  })

  it('lets each folder of a layered module import only from the folders below it', () => {
    assertNone(
      'A folder imports only from those before it in `folderOrders`; a new one needs a place there and in docs/internals/architecture.md:',
      Object.entries(folderOrders).flatMap(([module, order]) => outOfOrder(shipped, module, order)),
    )
  })

  it('has no folder with too many files', () => {
    const crowded = [...Map.groupBy(shipped, ({ path }) => dirname(path))].filter(
      ([folder, files]) => files.length > filesMax && !largeFolders.has(folder),
    )
    assertNone(
      `A folder has at most ${filesMax} source files; sort more than that by job:`,
      crowded.map(([folder, files]) => `${folder} has ${files.length}`),
    )
  })

  it('imports only existing files by their full name, built-in modules with node:, and declared packages', () => {
    const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Manifest
    const dependencies = new Set(Object.keys(manifest.dependencies))
    const devDependencies = new Set(Object.keys(manifest.devDependencies))
    const findings = eachImport([...sources, ...tests], (source, entry) => {
      const { specifier } = entry
      const target = targetOf(source, entry)
      if (target !== null) return existsSync(join(root, target)) ? null : `imports ${specifier}, which is no file`
      // The console's libraries are bundled, so a package needs none of them installed.
      const isBundled = moduleOf(source.path) === 'console' && !isTest(source.path)
      if (isBundled && isBuiltin(specifier)) return `imports ${specifier}, which no browser has`
      if (isBuiltin(specifier)) return specifier.startsWith('node:') ? null : `imports ${specifier} without node:`
      const name = specifier.split('/', specifier.startsWith('@') ? 2 : 1).join('/')
      if (dependencies.has(name) || (moduleOf(source.path) === 'nestjs' && name in nestjsPeers)) return null
      const mayUseDev = isBundled || isTest(source.path) || !/^(?:src|sim)\//.test(source.path)
      if (mayUseDev && devDependencies.has(name)) return null
      return `imports ${name}, which package.json does not have under dependencies`
    })
    assertNone('Imports say exactly what they mean:', findings)
  })

  it('seeds every property test', () => {
    const seeded = 'src/base/testing/fast-check.ts'
    const findings = eachImport([...sources, ...tests], ({ path }, { specifier }) =>
      specifier === 'fast-check' && path !== seeded ? 'imports fast-check' : null,
    )
    assertNone(`Tests take fast-check from ${seeded}, which sets its seed:`, findings)
  })

  it('uses no real clock, timer, randomness or I/O in the simulated modules and the Kafka client’s core', () => {
    const product = shipped.filter(({ path }) => !isSimulatorFake(path))
    const pure = product.filter(({ path }) => pureModules.has(moduleOf(path) ?? '') || isClientCore(path))
    const modules = eachImport(pure, ({ path }, { specifier, isTypeOnly }) => {
      // The client's public options include those of node:tls.
      if (isTypeOnly && isClientCore(path)) return null
      const mayHash = moduleOf(path) === hashingModule && specifier === 'node:crypto'
      return isBuiltin(specifier) && !pureBuiltins.has(specifier) && !mayHash ? `imports ${specifier}` : null
    })
    const globals = pure.flatMap(source =>
      Object.entries(impurities).flatMap(([why, pattern]) =>
        [...source.code.matchAll(pattern)].map(
          match => `${at(source, lineOf(source.code, match.index))} ${match[0]} ${why}`,
        ),
      ),
    )
    assertNone(`${[...pureModules].join(', ')} and the client's core touch the world through io/ only:`, [
      ...modules,
      ...globals,
    ])
  })

  it('packs no values into a literal only to unpack them', () => {
    const findings = [...sources, ...tests, ...sourcesIn('scripts')].flatMap(packedValuesIn)
    assertNone('Give each value its own declaration or property:', findings)
  })

  it('begins each file with a comment that says what it is for', () => {
    // A scenario says it in its title.
    const silent = shipped.filter(
      ({ path, text }) => !path.startsWith('sim/single/scenarios/') && !/^\s*\/\*\*/.test(text),
    )
    assertNone(
      'A file begins with a comment that says what it is for:',
      silent.map(({ path }) => path),
    )
  })

  it('uses no word from the list of retired jargon in an identifier', () => {
    assertNone('Names use the terms of Kafka and of docs/glossary.md:', shipped.flatMap(retiredNamesIn))
  })

  it('has no to-do markers, and disables no type check or lint for a file', () => {
    const files = ['src', 'sim', 'test', 'bench', 'bin', 'docs'].flatMap(filesIn)
    const findings = files.flatMap(path => {
      const text = readFileSync(join(root, path), 'utf8')
      return [...text.matchAll(marks), ...text.matchAll(escapes)].map(
        match => `${path}:${lineOf(text, match.index)} ${match[0]}`,
      )
    })
    assertNone('What is left to do is an issue, and the checkers are right:', findings)
  })
})

describe('the source scanner behind the code base checks', () => {
  const parse = (text: string) => parseSource('src/x/y.ts', text)

  it('finds every kind of import, and ignores imports in comments', () => {
    const { imports } = parse(
      [
        "import a from './a.ts'",
        "import type { B } from './b.ts'",
        "import {\n  c,\n  d,\n} from './c.ts'",
        "export { e } from './e.ts'",
        "export * from './f.ts'",
        "import './g.ts'",
        "const h = await import('./h.ts')",
        "new URL('./i.ts', import.meta.url)",
        "// import './no.ts'",
        "/* import './no.ts' */",
      ].join('\n'),
    )
    assert.deepEqual(
      imports.map(({ specifier }) => specifier),
      ['./a.ts', './b.ts', './c.ts', './e.ts', './f.ts', './g.ts', './h.ts', './i.ts'],
    )
    assert.deepEqual(
      imports.filter(({ isTypeOnly }) => isTypeOnly).map(({ line }) => line),
      [2],
    )
  })

  it('ignores the text of literals and comments', () => {
    const { code } = parse(
      [
        "const a = 'Date.now' // Date.now",
        'const b = `Date.now $' + '{Math.random() + `$' + '{inner}`} Date.now`',
        'const c = /[/"]Date.now/.test(x) /* Date.now */',
        'const d = 4 / 2 / 1; Date.now()',
      ].join('\n'),
    )
    assert.equal(code.match(/Date\.now/g)?.length, 1)
    assert.match(code, /Math\.random\(\)/)
    assert.match(code, /inner/)
    assert.equal(code.split('\n').length, 4)
  })

  it('finds retired words in identifiers, but not in longer words, released names, literals or comments', () => {
    const found = (text: string) => retiredNamesIn(parse(text)).length
    assert.equal(found('class TlsDoor { #life = unfoldedBytes }'), 3)
    assert.equal(found("const lifetime = lookup(doors, protocol, 'a door') // a life"), 0)
  })

  it('finds packed declarations and spread object literals, but no other destructuring or spread', () => {
    const found = (text: string) => packedValuesIn(parse(text)).length
    assert.equal(found('const [a, b] = [x[0], y]\nlet [[c], d]: [C[], D] = [\n  x,\n  y,\n] as const'), 2)
    assert.equal(found('const all = { ...{ a, b }, c }'), 1)
    assert.equal(found('const [a, b] = [x, y].map(f)\nconst [c, d] = [x, y]\n  .sort()\nconst [e] = [...set]'), 0)
    assert.equal(found('const [a, b] = pair\n;[x, y] = [y, x]\nconst all = { ...(a && { b }) }'), 0)
  })

  it('finds import cycles between files', () => {
    const source = (path: string, ...targets: string[]) =>
      parseSource(path, targets.map(target => `import './${target}'`).join('\n'))
    assert.deepEqual(cycles([source('src/a.ts', 'b.ts'), source('src/b.ts', 'c.ts'), source('src/c.ts')]), [])
    assert.equal(cycles([source('src/a.ts', 'b.ts'), source('src/b.ts', 'a.ts')]).length, 1)
  })

  it('finds cycles through type imports', () => {
    const pair = (folder: string) => [
      parseSource(`${folder}/a.ts`, "import './b.ts'"),
      parseSource(`${folder}/b.ts`, "import type { A } from './a.ts'"),
    ]
    assert.equal(cycles(pair('src/broker')).length, 1)
    assert.equal(cycles(pair('src/log')).length, 1)
    assert.equal(cycles(pair('sim/cores')).length, 1)
  })

  it('finds an import cycle between a folder and its subfolder, even if no files form a cycle', () => {
    const down = parseSource('src/a/one.ts', "import './b/two.ts'\nimport './four.ts'")
    const up = parseSource('src/a/b/three.ts', "import type { T } from '../four.ts'")
    assert.deepEqual(folderCycles([down]), [])
    assert.deepEqual(folderCycles([down, up]), [['src/a', 'src/a/b', 'src/a']])
  })

  it('finds an import from a higher layer of a module, and a folder that belongs to no layer', () => {
    const found = (path: string, text: string) =>
      outOfOrder([parseSource(path, text)], 'a', ['low', '.', 'high']).length
    assert.equal(found('src/a/one.ts', "import './low/two.ts'\nimport './three.ts'\nimport '../b/high/four.ts'"), 0)
    assert.equal(found('src/a/one.ts', "import type { T } from './high/two.ts'"), 1)
    assert.equal(found('src/a/low/two.ts', "import '../one.ts'"), 1)
    assert.equal(found('src/a/other/two.ts', ''), 1)
  })
})

function retiredNamesIn(source: Source): string[] {
  // The console's markup has prose between its tags, which the scanner takes for code.
  const identifiers = source.path.endsWith('.tsx') ? /\b\w*[a-z][A-Z]\w*/g : /[A-Za-z_]\w*/g
  return [...source.code.matchAll(identifiers)].flatMap(({ 0: name, index }) => {
    if (releasedNames.has(name)) return []
    const words = name.split(/(?<=[a-z\d])(?=[A-Z])|_/).map(word => word.toLowerCase())
    const retired = retiredWords.find(([pattern]) => words.some(word => pattern.test(word)))
    return retired === undefined ? [] : [`${at(source, lineOf(source.code, index))} ${name}; say ${retired[1]}`]
  })
}

function packedValuesIn(source: Source): string[] {
  const { code } = source
  const declarations = [...code.matchAll(/\b(?:const|let) \[/g)].filter(({ index }) => {
    const afterNames = code.slice(endOfBrackets(code, index))
    const values = /^(?::[^=]*)?\s*=\s*(?=\[(?!\s*\.\.\.))/.exec(afterNames)
    return values !== null && !/^\s*[.[]/.test(afterNames.slice(endOfBrackets(afterNames, values[0].length)))
  })
  return [...declarations, ...code.matchAll(/\.\.\.\{/g)].map(({ index }) => at(source, lineOf(code, index)))
}

/** The position behind the first pair of square brackets that opens at or after `from`. */
function endOfBrackets(code: string, from: number): number {
  let depth = 0
  for (let i = from; i < code.length; i++) {
    if (code[i] === '[') depth++
    else if (code[i] === ']' && --depth === 0) return i + 1
  }
  return code.length
}

function cycles(files: readonly Source[]): string[][] {
  const targetsOf = (source: Source) => source.imports.flatMap(entry => targetOf(source, entry) ?? [])
  return cyclesIn(new Map(files.map(source => [source.path, targetsOf(source)])))
}

function folderCycles(files: readonly Source[]): string[][] {
  const graph = new Map<string, Set<string>>()
  for (const [folder, inFolder] of Map.groupBy(files, ({ path }) => dirname(path))) {
    const targets = inFolder.flatMap(source => source.imports.flatMap(entry => targetOf(source, entry) ?? []))
    graph.set(folder, new Set(targets.map(target => dirname(target)).filter(other => other !== folder)))
  }
  return cyclesIn(graph)
}

function outOfOrder(files: readonly Source[], module: string, order: readonly string[]): string[] {
  const placeOf = (path: string) => order.indexOf(/^src\/[^/]+\/([^/]+)\//.exec(path)?.[1] ?? '.')
  const own = files.filter(({ path }) => moduleOf(path) === module)
  const unplaced = own.filter(({ path }) => placeOf(path) < 0).map(({ path }) => `${path} is in no listed folder`)
  const upward = eachImport(own, (source, entry) => {
    const target = targetOf(source, entry)
    if (target === null || moduleOf(target) !== module) return null
    return placeOf(target) > placeOf(source.path) ? `imports ${target}` : null
  })
  return [...unplaced, ...upward]
}

function cyclesIn(graph: ReadonlyMap<string, Iterable<string>>): string[][] {
  const found: string[][] = []
  const done = new Set<string>()
  const visit = (path: string, trail: string[]) => {
    const start = trail.indexOf(path)
    if (start >= 0) found.push([...trail.slice(start), path])
    if (start >= 0 || done.has(path)) return
    for (const next of graph.get(path) ?? []) visit(next, [...trail, path])
    done.add(path)
  }
  for (const path of graph.keys()) visit(path, [])
  return found
}
