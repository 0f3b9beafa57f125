/** Chooses a JSON Schema for each place of a sample, and notes what it had to guess or leave out. */
import { limits } from '../../formats/tables/decoders/shapes.ts'
import { merged, type Place } from './json-sample.ts'

export type Reason =
  | ('nothing' | 'null' | 'empty')
  | ('wide' | 'ids' | 'name' | 'stray')
  | ('digits' | 'deep' | 'long' | 'text')
  | ('mixed' | 'map' | 'notTime' | 'localTime' | 'whole')

export interface Finding {
  /** A path such as `lines[].price` or `stock.*`. */
  readonly field: string
  readonly reason: Reason
  /** How many of the field's values it concerns, if not all. */
  readonly share?: string
}

/** What a schema must do without, to stay within the limits of a table. */
export interface Cuts {
  readonly omitted: ReadonlySet<Place>
  readonly asText: ReadonlySet<Place>
}

export interface Draft {
  readonly schema: object
  readonly findings: readonly Finding[]
  /** Each property with how often it has a value. None comes before its parent, or has a higher count. */
  readonly properties: readonly (readonly [Place, number])[]
  /** Each list and map with about how many values its members take. */
  readonly collections: readonly (readonly [Place, number])[]
}

interface Position {
  readonly path: string
  readonly depth: number
  /** How often its rarest ancestor has a value. */
  readonly count: number
}

const kinds = ['array', 'boolean', 'number', 'object', 'string'] as const
type Kind = (typeof kinds)[number]

/** A type and its keywords. */
type Branch = { readonly type: string } & Record<string, unknown>

/** Values of a field are strays up to this share, of its values and of the records. */
export const strayShare = 0.01
/** An object with more names, most of which each record lacks, is taken for a map. */
const sparseNamesMax = 200
const wholeValue = '(the value)'

/** Returns a function that drafts the schema of `records` values, with ever more cuts. */
export function drafter(root: Place, records: number): (cuts: Cuts) => Draft {
  /** Cuts name places by identity, so each map is merged only once. */
  const mapValues = new Map<Place, Place>()
  return ({ omitted, asText }) => {
    const findings: Finding[] = []
    const properties: [Place, number][] = []
    const collections: [Place, number][] = []
    /** Returns nothing, so that `find(…) ?? result` gives the result with its reason. */
    const find = (path: string, reason: Reason, share?: string) =>
      void findings.push({ field: path || wholeValue, reason, ...(share && { share }) })

    /** Returns null if the place gives no column. A placeholder would take the name from the column that comes later. */
    function schemaOf(place: Place, at: Position): object | null {
      const { counts, present } = place
      const asJsonText = (reason: Reason) => find(at.path, reason) ?? {}
      if (present === 0) return find(at.path, 'empty') ?? null
      if (asText.has(place)) return asJsonText('long')
      const straysMax = Math.min(present - counts.empty, records) * strayShare
      // Another type beside the objects would move all their columns into a struct.
      const isOfObjects = at.depth === 0 && counts.object > present / 2
      const usual = kinds.filter(kind => (isOfObjects ? kind === 'object' : counts[kind] > straysMax))
      const isMixed = usual.length > 1
      const inner = { ...at, depth: at.depth + (isMixed ? 2 : 1) }
      const numbers = usual.includes('number') ? numberTypeOf(place, straysMax) : undefined
      if (numbers === null) return asJsonText('digits')
      if (usual.length === kinds.length) return asJsonText('text')
      if (inner.depth > limits.depth && (usual.includes('array') || usual.includes('object'))) return asJsonText('deep')

      let strays = usual.reduce((rest, kind) => rest - counts[kind], present) + (numbers?.strays ?? 0)
      function branchOf(kind: Kind): Branch | null {
        if (kind === 'array') return arrayOf(place, inner)
        if (kind === 'object') return objectOf(place, inner)
        if (kind === 'boolean') return { type: kind }
        if (kind === 'number') {
          // `number` is no correction for ids that a double cannot hold.
          if (numbers!.type === 'integer' && counts.notDouble + counts.notLong === 0) find(at.path, 'whole')
          return { type: numbers!.type }
        }
        const others = counts.string - counts.time
        if (counts.timeOfDay <= others) return { type: kind }
        if (others > straysMax) return find(at.path, 'notTime', `${others} of ${counts.string}`) ?? { type: kind }
        if (others + counts.localTime > straysMax) return find(at.path, 'localTime') ?? { type: kind }
        strays += others + counts.localTime
        return { type: kind, format: 'date-time' }
      }
      const branches = usual.map(kind => {
        const first = findings.length
        const branch = branchOf(kind)
        if (branch !== null || !isMixed) return branch
        findings.length = first
        return find(at.path, 'text') ?? { type: kind }
      })
      if (branches[0] === null) return null
      if (isMixed) find(at.path, 'mixed')
      if (strays > 0) find(at.path, 'stray', `${strays} of ${present}`)
      const types = [...branches.map(branch => branch!.type), ...(counts.null > 0 ? ['null'] : [])].sort()
      return Object.assign({}, ...branches, { type: types.length === 1 ? types[0] : types })
    }

    function arrayOf(place: Place, at: Position): Branch | null {
      if (place.items === null) return find(at.path, 'empty') ?? null
      collections.push([place, weightOf(place.items)])
      const items = schemaOf(place.items, { ...at, path: `${at.path}[]` })
      return items && { type: 'array', items }
    }

    function objectOf(place: Place, at: Position): Branch | null {
      const pathOf = (step: string) => (at.path === '' ? step : `${at.path}.${step}`)
      if (place.counts.members === 0) return find(at.path, 'empty') ?? null
      if (isMap(place, at.path === '')) {
        const values = mapValues.get(place) ?? merged([...place.properties.values(), place.entries ?? []].flat())
        mapValues.set(place, values)
        collections.push([place, weightOf(values)])
        const additionalProperties = schemaOf(values, { ...at, path: pathOf('*') })
        if (additionalProperties === null) return null
        // A map of JSON text is JSON text as a whole.
        if (isText(additionalProperties)) return find(at.path, 'text') ?? { type: 'object' }
        find(at.path, 'map')
        return { type: 'object', additionalProperties }
      }
      if (place.entries !== null) find(pathOf('*'), 'ids')
      const first = findings.length
      const members = [...place.properties].flatMap(([name, member]): [string, object][] => {
        const path = pathOf(/^[^\s\p{C}.,"*[\]()]+$/u.test(name) ? name : JSON.stringify(name))
        const count = Math.min(at.count, member.present)
        if (name.length > limits.nameLength) return find(path, 'name') ?? []
        if (omitted.has(member)) return find(path, 'wide') ?? []
        properties.push([member, count])
        const schema =
          member.present === 0 ? (find(path, 'null') ?? { type: 'null' }) : schemaOf(member, { ...at, path, count })
        return schema === null ? [] : [[name, schema]]
      })
      // The registry lets a later version add properties only to a closed object.
      if (members.some(([name]) => place.properties.get(name)!.present > 0))
        return { type: 'object', properties: Object.fromEntries(members), additionalProperties: false }
      for (const [index, finding] of findings.entries())
        if (index >= first && finding.reason === 'null') findings[index] = { ...finding, reason: 'empty' }
      return null
    }

    const schema = schemaOf(root, { path: '', depth: 0, count: records }) ?? find('', 'nothing') ?? {}
    return { schema, findings, properties, collections }
  }
}

const isText = ({ type = 'object', additionalProperties }: { type?: unknown; additionalProperties?: unknown }) =>
  additionalProperties === undefined && [type].flat().every(each => each === 'object' || each === 'null')

/** A struct takes a value for each of its fields, also for those that a record lacks. */
const weightOf = ({ counts, present, properties }: Place) => counts.null + present + counts.object * properties.size

/** Returns null if neither type holds the usual numbers. A whole number may be an id, so it never becomes a double. */
function numberTypeOf({ counts }: Place, straysMax: number): { type: string; strays: number } | null {
  const candidates = [
    ...(counts.fraction > 0 ? [{ type: 'number', strays: counts.notDouble }] : []),
    { type: 'integer', strays: counts.notLong },
  ]
  return candidates.find(({ strays }) => strays === 0) ?? candidates.find(({ strays }) => strays <= straysMax) ?? null
}

/** Ids as the names of fields would use up a table's columns. */
function isMap({ counts, properties, entries }: Place, isRoot: boolean): boolean {
  if (counts.idMembers >= counts.members / 2) return true
  const isSparse = properties.size > sparseNamesMax && counts.members < (counts.object * properties.size) / 10
  return !isRoot && (entries !== null || isSparse)
}
