/** Planted bugs in the schema registry. */
import type { NodesMutant } from './mutant.ts'

function planted(name: string, scenario: string, kind: string, file: string, find: string, replace: string) {
  return { name, scenario: `schemas-${scenario}`, seedsMax: 30, kinds: [kind], edits: [{ file, find, replace }] }
}

const stored = 'src/cluster/schemas/stored-registry.ts'
const view = 'src/services/registry/view.ts'

export const schemaMutants: readonly NodesMutant[] = [
  planted(
    'schema ids do not skip after a restore',
    'restore',
    'id with two schemas',
    stored,
    'skips ? skippedIds(nowMs) : 0',
    '0',
  ),
  planted(
    'schema ids skip the same amount after each restore',
    'restore',
    'id with two schemas',
    stored,
    '(Math.abs(nowMs) % 2 ** 25)',
    '0',
  ),
  planted(
    'a schema is added to a subject that has changed since its check',
    'restore',
    'incompatible version',
    stored,
    'command.revision !== subject.revision',
    'false',
  ),
  planted(
    'a node with stale metadata reports an existing schema id as unknown',
    'restore',
    'schema lost',
    view,
    'if (!this.isReadable(id)) await this.catchUp()',
    '',
  ),
  planted(
    'a schema id is shown before the object store has it',
    'stateless',
    'schema lost',
    view,
    'whenUploaded(revision)',
    'whenUploaded(0)',
  ),
]
