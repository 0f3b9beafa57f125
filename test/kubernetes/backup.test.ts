/** The chart's backups, and the restore of all nodes from one, by the commands of the manual. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { blocksOf } from '../operations/page.ts'
import { image, linesUnder, Operator, page, rolledOut, skip, tidelog, upgrade } from './operator.ts'

const yamlUnder = (title: string) =>
  blocksOf(page).find(({ heading, language }) => heading === title && language === 'yaml')?.text ?? ''
const create = (yaml: string) => `kubectl create -f - <<<'${yaml}'`
const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '100Gi' } } }
const claim = (name: string) =>
  create(JSON.stringify({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name }, spec }))

describe('a Helm release with backups, and with more pods than founders', { skip }, () => {
  const operator = new Operator()
  const type = operator.type.bind(operator)
  const nodeIds = [0, 1, 2, 3]
  before(() => operator.start())
  after(() => operator.stop())

  it('backs up all nodes into one set', async () => {
    await type(
      'kubectl create namespace streaming',
      'kubectl label namespace streaming pod-security.kubernetes.io/enforce=restricted',
      claim('backups'),
    )
    const values = yamlUnder('Back up the cluster')
    const notes = await type(
      `helm install tidelog deploy/helm/tidelog --set image=${image},replicas=4 --wait -f - <<<'${values}'`,
    )
    // A scheduled run at the full hour would hold the folder.
    await type(`kubectl patch cronjob tidelog-backup -p '{ "spec": { "suspend": true } }'`)
    await type(/kubectl .*>ca.crt/.exec(notes)?.[0] ?? '', `${tidelog} topic create orders --partitions 8`)
    await operator.assertWhole(4)
    const lines = linesUnder('Back up the cluster').map(line => line.replace('=1h', '=2m'))
    assert.match(await type(...lines), /^\/backups\/set-\S+Z +4 of 4/m)
  })

  it('restores every record after the loss of all volumes', async () => {
    await type('kubectl delete statefulset tidelog --cascade=foreground')
    for (const nodeId of nodeIds) {
      await type(
        `kubectl delete pvc data-tidelog-${nodeId}`,
        claim(`data-tidelog-${nodeId}`),
        create(yamlUnder('Restore the cluster').replaceAll(/\bN\b/g, `${nodeId}`)),
        `kubectl wait pod/restore-${nodeId} --for=jsonpath={.status.phase}=Succeeded --timeout=1m`,
        `kubectl delete pod restore-${nodeId}`,
      )
    }
    await type(upgrade, rolledOut)
    await operator.assertWhole(4)
  })
})
