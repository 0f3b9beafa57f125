/** The chart as the real Helm renders it, without a cluster. */
import { chart } from '../../../scripts/manifests.ts'
import { mustRun } from '../../support/commands.ts'
import { objectsOf, parseManifest } from '../../support/manifest.ts'
import { root } from '../../support/source.ts'

/** Later options override these. */
export const templateWords = ['template', 'tidelog', chart, '--kube-version', '1.35.0', '--no-hooks']

export async function render(...options: string[]) {
  const text = await mustRun({ cwd: root }, 'helm', ...templateWords, ...options)
  const objects = objectsOf(text)
  return { text, manifest: parseManifest(text), objectOf: (kind: string) => objects.find(each => each.kind === kind) }
}

export type Rendered = Awaited<ReturnType<typeof render>>
