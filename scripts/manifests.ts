/**
 * `node scripts/manifests.ts` generates `deploy/kubernetes/` from the Helm chart, and needs `helm`. Each file in `deploy/helm/manifests/`
 * has the values for the manifest of its name, and the instructions with which that manifest begins.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'

const deploy = join(import.meta.dirname, '../deploy')
export const chart = join(deploy, 'helm/tidelog')

const ofNodes = ['services', 'nodes', 'policies']
const templatesOf = { tidelog: ofNodes, stateless: ofNodes, link: ['link'], 'pod-monitor': ['pod-monitor'] }

/** The text of each manifest, by its path. */
export function manifests(): Map<string, string> {
  return new Map(
    Object.entries(templatesOf).map(([name, templates]) => {
      const values = join(deploy, `helm/manifests/${name}.yaml`)
      const instructions = readFileSync(values, 'utf8')
        .match(/^#.*\n/gm)
        ?.join('')
      const origin = `#\n# scripts/manifests.ts generates this file from the Helm chart, with deploy/helm/manifests/${name}.yaml.\n`
      const shown = templates.flatMap(template => ['--show-only', `templates/${template}.yaml`])
      const words = ['template', 'tidelog', chart, '--kube-version', '1.28.0', '--values', values, ...shown]
      // Versions of Helm differ in their blank lines.
      const objects = execFileSync('helm', words, { encoding: 'utf8' }).replaceAll(/^(?:# Source: .*)?\n/gm, '')
      const path = join(deploy, `kubernetes/${name}.yaml`)
      const input = instructions + origin + objects.replace(/^---\n/, '')
      // Helm's `toYaml` indents lists in a way that the project's formatter refuses.
      const biome = join(deploy, '../node_modules/.bin/biome')
      return [path, execFileSync(biome, ['format', `--stdin-file-path=${path}`], { input, encoding: 'utf8' })]
    }),
  )
}

/** A chart can read only its own files, so it has copies of these. */
function chartCopies(): Map<string, string> {
  return new Map(
    Object.entries({ alerts: 'prometheus/alerts.yaml', dashboard: 'grafana/tidelog.json' }).map(([name, source]) => [
      join(chart, `files/${name}.json`),
      `${JSON.stringify(parse(readFileSync(join(deploy, source), 'utf8')))}\n`,
    ]),
  )
}

if (import.meta.main) for (const [path, text] of [...chartCopies(), ...manifests()]) writeFileSync(path, text)
