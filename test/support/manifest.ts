/** A Kubernetes manifest in `deploy/` or from the Helm chart, with the fields that tests read. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseAllDocuments } from 'yaml'
import { root } from './source.ts'

export const manifestFile = 'deploy/kubernetes/tidelog.yaml'

type Texts = Readonly<Record<string, string>>

interface Named {
  readonly metadata: { readonly name: string }
}

export interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string | number; readonly scheme?: string }
}

export interface Container {
  readonly command?: readonly string[]
  readonly args?: readonly string[]
  readonly env: readonly {
    readonly name: string
    readonly value?: string
    readonly valueFrom?: { readonly fieldRef: { readonly fieldPath: string } }
  }[]
  readonly ports: readonly { readonly name: string; readonly containerPort: number }[]
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[]
  readonly startupProbe: Probe
  readonly readinessProbe: Probe
  readonly livenessProbe: Probe
}

interface StatefulSet extends Named {
  readonly spec: {
    readonly serviceName: string
    readonly replicas: number
    readonly podManagementPolicy?: string
    readonly volumeClaimTemplates?: readonly Named[]
    readonly template: {
      readonly metadata: { readonly labels: Texts }
      readonly spec: {
        readonly terminationGracePeriodSeconds?: number
        readonly securityContext: { readonly runAsUser?: number }
        readonly containers: readonly Container[]
        readonly volumes: readonly {
          readonly name: string
          readonly secret?: { readonly secretName: string }
          readonly emptyDir?: object
        }[]
      }
    }
  }
}

interface Service extends Named {
  readonly spec: {
    readonly selector: Texts
    readonly ports: readonly { readonly port: number; readonly targetPort?: string }[]
    readonly clusterIP?: string
    readonly publishNotReadyAddresses?: boolean
  }
}

export interface Manifest {
  readonly statefulSet: StatefulSet
  readonly services: readonly Service[]
}

export const readManifest = (file = manifestFile) => parseManifest(readFileSync(join(root, file), 'utf8'))

/** Kubernetes reads YAML 1.1, in which `no` is a boolean. */
export function objectsOf(text: string) {
  return parseAllDocuments(text, { version: '1.1' }).map(document => {
    assert.deepEqual(document.errors, [])
    return document.toJS()
  })
}

export function parseManifest(text: string): Manifest {
  const objects = objectsOf(text)
  return {
    statefulSet: objects.find(({ kind }) => kind === 'StatefulSet'),
    services: objects.filter(({ kind }) => kind === 'Service'),
  }
}

/** As the kubelet makes it: `$(NAME)` is replaced only if that variable is defined further up. */
export function environmentOf(
  { statefulSet: { metadata, spec } }: Manifest,
  namespace: string,
  ordinal: number,
  zone = '',
): Texts {
  const fields: Texts = {
    "metadata.labels['apps.kubernetes.io/pod-index']": String(ordinal),
    "metadata.labels['topology.kubernetes.io/zone']": zone,
    'metadata.name': `${metadata.name}-${ordinal}`,
    'spec.nodeName': `machine-${ordinal}`,
    'metadata.namespace': namespace,
  }
  const environment: Record<string, string> = {}
  for (const { name, value, valueFrom } of spec.template.spec.containers[0]?.env ?? []) {
    const text = value ?? fields[valueFrom?.fieldRef.fieldPath ?? ''] ?? assert.fail(`${name} has no value`)
    environment[name] = text.replaceAll(/\$\((\w+)\)/g, (reference, other) => environment[other] ?? reference)
  }
  return environment
}
