/** Volumes as folders: a provisioner for claims, and the files of Secrets and ConfigMaps. */
import { existsSync, mkdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type Api, follow, type Resource } from './control-plane.ts'

export async function provisionVolumes(api: Api): Promise<void> {
  await api('/apis/storage.k8s.io/v1/storageclasses', 'POST', {
    metadata: { name: 'folders', annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' } },
    provisioner: 'example.com/folders',
    allowVolumeExpansion: true,
  })
  follow(api, '/api/v1/persistentvolumeclaims', async claims => {
    for (const { metadata, spec } of claims.filter(({ spec }) => spec.volumeName === undefined)) {
      const { name, namespace, uid } = metadata
      const { accessModes, storageClassName, resources } = spec
      const path = resolve('volumes', uid)
      mkdirSync(join(path, 'lost+found'), { recursive: true })
      const claimRef = { name, namespace, uid }
      await api('/api/v1/persistentvolumes', 'POST', {
        metadata: { name: uid },
        spec: { accessModes, storageClassName, claimRef, capacity: resources.requests, hostPath: { path } },
      })
    }
  })
}

/** Makes `path` the volume, or brings it up to date. False while its source is missing. `get` reads the pod's namespace. */
export async function syncVolume(get: Api, volume: Resource, path: string): Promise<boolean> {
  const { secret, configMap, persistentVolumeClaim: claim } = volume
  if (claim !== undefined) {
    if (existsSync(path)) return true
    const found = await get(`persistentvolumeclaims/${claim.claimName}`)
    if (found !== null) symlinkSync(resolve('volumes', found.spec.volumeName), path)
    return found !== null
  }
  mkdirSync(path, { recursive: true })
  if (secret === undefined && configMap === undefined) return true
  const source = await get(secret ? `secrets/${secret.secretName}` : `configmaps/${configMap.name}`)
  const { optional = false, items = Object.keys(source?.data ?? {}).map(key => ({ key, path: key })) } =
    secret ?? configMap
  if (source === null || items.some(({ key }: Resource) => source.data[key] === undefined)) return optional
  // The files are links through `..data`, which is replaced in one step.
  const version = `..${source.metadata.resourceVersion}`
  if (mkdirSync(join(path, version), { recursive: true }) === undefined) return true
  for (const item of items)
    writeFileSync(join(path, version, item.path), source.data[item.key], secret ? 'base64' : 'utf8')
  symlinkSync(version, join(path, '..next'))
  renameSync(join(path, '..next'), join(path, '..data'))
  for (const { path: name } of items) if (!existsSync(join(path, name))) symlinkSync(`..data/${name}`, join(path, name))
  return true
}
