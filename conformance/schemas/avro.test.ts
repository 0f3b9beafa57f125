/** Generated pairs of Avro schemas, judged by tidelog and by Apache Avro's `SchemaCompatibility`. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import fc from '../../src/base/testing/fast-check.ts'
import { avro } from '../../src/formats/schemas/avro/format.ts'
import { outputOf, prepared } from './tools.ts'

const verdictsMin = 10_000
/** Java has no verdict for some pairs, as docs/differences.md says. */
const pairCount = 13_000

it(`tidelog and Java's Avro library agree on the compatibility of ${verdictsMin} pairs of schemas`, async t => {
  const pairs = generatedPairs()
  const output = await outputOf(['java', `@${(await prepared('java')).cache}/arguments`, 'Verdicts'], pairs.join('\n'))
  const lines = String(output)
    .trimEnd()
    .split('\n')
    .map(line => line.split('\t'))
  assert.equal(lines.length, pairCount)
  const parse = (text = '') => avro.parse({ type: 'AVRO', text, imports: [] })
  const differing = pairs.filter((pair, index) => {
    const [reader, writer] = pair.split('\t').map(parse)
    const [verdict, text] = lines[index]!
    avro.checkNew!(reader!)
    assert.equal(avro.canonical(parse(text)), avro.canonical(reader!))
    return verdict !== 'AMBIGUOUS' && (avro.conflicts(reader!, writer!).length === 0) !== (verdict === 'COMPATIBLE')
  })
  assert.equal(
    differing.length,
    0,
    `${differing.length} differ, such as ${differing.sort((a, b) => a.length - b.length)[0]}`,
  )
  const compatible = lines.filter(([verdict]) => verdict === 'COMPATIBLE').length
  const judged = lines.filter(([verdict]) => verdict !== 'AMBIGUOUS').length
  t.diagnostic(`Java judged ${judged} pairs, and ${compatible} are compatible`)
  assert.ok(judged >= verdictsMin)
  assert.ok(compatible > pairCount / 5 && compatible < (pairCount * 4) / 5, 'both verdicts must be common')
})

/** Distinct pairs of unequal schemas, with a tab between them. */
function generatedPairs(): string[] {
  const choices = fc.noBias(fc.array(fc.nat(), { minLength: 101, maxLength: 101 }))
  const pairs = new Set<string>()
  for (const [first, other] of fc.sample(fc.tuple(choices, choices), 3 * pairCount)) {
    const changed = first.map((each, n) => (other[n]! % 13 === 0 ? other[n]! / 13 : each))
    const reader = schemaOf(changed)
    const writer = schemaOf(first)
    if (reader !== writer) pairs.add(`${reader}\t${writer}`)
  }
  return [...pairs].slice(0, pairCount)
}

interface Generated {
  readonly type: unknown
  /** A union has each only once. */
  readonly branch: string
  /** A valid default, if one is known. */
  readonly value?: unknown
}

const primitives = { null: null, boolean: true, int: 1, long: 2, float: 0.5, double: 1.5, string: 's', bytes: 'b' }

/** Builds a schema from a list of choices, so that a small change to the list gives a related schema. */
function schemaOf(choices: readonly number[]): string {
  const defined: string[] = []
  function build(start: number, depth: number, isBranch: boolean): Generated {
    let at = start
    const pick = <T>(...options: T[]) => options[choices[at++ % choices.length]! % options.length]!
    const part = (inUnion = false) => build(++at * 17, depth + 1, inUnion)
    const named = (type: string, value: unknown, rest: () => object): Generated => {
      const namespace = pick('x', 'x', 'y')
      const name = pick('A', 'B', 'C', 'D')
      const branch = `${namespace}.${name}`
      if (defined.includes(branch)) return { type: branch, branch }
      defined.push(branch)
      return {
        type: { type, name, namespace, aliases: pick([], ['A', 'B'], ['x.C', 'y.A']), ...rest() },
        branch,
        value,
      }
    }
    const primitive = (): Generated => {
      const [type, value] = pick(...Object.entries(primitives))
      return { type: pick<unknown>(type, { type }), branch: type, value }
    }
    const logical = (): Generated => {
      const type = pick(
        { type: 'bytes', logicalType: 'decimal', precision: pick(4, 8), scale: pick(0, 2) },
        { type: 'long', logicalType: pick('timestamp-millis', 'timestamp-micros') },
        { type: 'int', logicalType: 'date' },
        { type: 'string', logicalType: 'uuid' },
      )
      return { type, branch: type.type }
    }
    const field = (name: string) => {
      const { type, value } = part()
      return {
        name,
        type,
        default: pick(value, value, undefined),
        aliases: pick([], [], [], ['a']),
      }
    }
    const record = () =>
      named('record', undefined, () => ({
        fields: [pick('a', 'd'), 'b', 'c'].filter(() => pick(true, true, false)).map(field),
      }))
    const union = (): Generated => {
      const branches = new Map<string, Generated>()
      for (let left = pick(0, 1, 2, 2, 3, 3); left > 0; left--) {
        const known = defined.length
        const each = part(true)
        if (branches.has(each.branch)) defined.length = known
        else branches.set(each.branch, each)
      }
      const all = [...branches.values()]
      // Java's parser crashes on the default of a map that follows a recursive record.
      const chosen = all.at(pick(0, all.at(-1)?.branch === 'map' ? 0 : -1))
      return { type: all.map(each => each.type), branch: 'union', value: chosen?.value }
    }
    const leaves = [
      primitive,
      primitive,
      logical,
      () =>
        named('enum', 'P', () => ({
          symbols: pick(['P'], ['Q', 'P'], ['P', 'Q', 'R']),
          default: pick('P', undefined),
        })),
      () => named('fixed', undefined, () => ({ size: pick(1, 2) })),
    ]
    const nested = [
      record,
      record,
      () => ({ type: { type: 'array', items: part().type }, branch: 'array', value: [] }),
      () => ({ type: { type: 'map', values: part().type }, branch: 'map', value: {} }),
      ...(isBranch ? [] : [union, union]),
    ]
    return pick(...(depth > 0 ? leaves : [record]), ...(depth < 4 ? nested : []))()
  }
  return JSON.stringify(build(0, 0, false).type)
}
