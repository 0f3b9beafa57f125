/** Installations of earlier releases, and what Argo CD does with the chart: it renders without the cluster, and runs the hooks itself. */
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { commandsOf } from '../operations/page.ts'
import { previousRelease, unsupportedRelease } from '../released/releases.ts'
import { manifestFile, objectsOf } from '../support/manifest.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { root } from '../support/source.ts'
import { image, Operator, rolledOut, skip, upgrade } from './operator.ts'

/** Puts the chart and the image of a release into `images/VERSION`. */
async function addRelease(operator: Operator, version: string, commit: string): Promise<void> {
  const folder = join(operator.folder, 'images', version)
  mkdirSync(join(folder, 'dist'), { recursive: true })
  programOf(commit, folder)
  await operator.type(
    `git -C '${root}' archive ${commit} bin deploy/helm scripts | tar -xC ${folder}`,
    `cd ${folder} && node scripts/bundle.mjs`,
  )
}

describe("a Helm release with an operator's own Secret", { skip: skip || isHistoryMissing(previousRelease) }, () => {
  const operator = new Operator()
  const type = operator.type.bind(operator)
  const template = `helm template tidelog deploy/helm/tidelog --set image=${image}`
  before(async () => {
    await operator.start()
    await addRelease(operator, '0.9.0', previousRelease)
  })
  after(() => operator.stop())

  async function preSync(options: string): Promise<string> {
    await type(`${template}${options} --show-only templates/jobs.yaml | kubectl replace --force -f -`)
    await operator.until(`kubectl get job tidelog-scaling | grep -E 'Complete|Failed'`)
    return type('kubectl get job tidelog-scaling', 'kubectl logs job/tidelog-scaling')
  }

  it("passes its scaling check before Argo CD's first sync, when no resource exists yet", async () => {
    await type('kubectl config set-context --current --namespace default')
    assert.match(await preSync(',serviceAccountName=later,tls.issuerRef.name=ca'), /Complete/)
    await type('kubectl config set-context --current --namespace streaming')
  })

  it('upgrades from the chart and image of 0.9.0 in place, while a client writes', async () => {
    const preparations = commandsOf(manifestFile).slice(0, -1)
    await type(
      ...preparations.map(({ command }) => `PATH=$PATH:images/1/bin; ${command}`),
      'cp certs/authority.pem ca.crt',
    )
    await type(
      'helm install tidelog images/0.9.0/deploy/helm/tidelog --set "image=tidelog:0.9.0,config.num\\.partitions=6" --wait',
    )
    const kept = () =>
      type('kubectl get statefulset,service,pvc,pdb -o jsonpath={..uid}', 'kubectl get secret -l owner!=helm -o yaml')
    const before = await kept()
    await operator.write()
    await operator.writeDuring(type(`${upgrade} --set image=${image} --wait`, rolledOut))
    assert.equal(await kept(), before)
    await type('helm test tidelog')
    await operator.assertWhole()
  })

  it('fails its scaling check if it is scaled down to one pod', async () => {
    assert.match(await preSync(''), /Complete/)
    assert.match(await preSync(',replicas=1'), /Failed.*needs its first three pods/s)
  })

  it('leaves Kubernetes no default to fill in where server-side apply would report a difference', async () => {
    const wanted = objectsOf(await type(`${template} --no-hooks`))
    const { items: live } = JSON.parse(await type('kubectl get statefulset,networkpolicy -o json'))
    const [ofChart, ofCluster] = [wanted, live as typeof wanted].map(objects => {
      const [set, policy] = ['StatefulSet', 'NetworkPolicy'].map(name => objects.find(({ kind }) => kind === name).spec)
      const { status: _, ...claim } = set.volumeClaimTemplates[0]
      return [claim, set.template.spec.containers[0].env, set.template.spec.affinity, policy]
    })
    assert.deepEqual(ofCluster, ofChart)
  })
})

it('the chart refuses a rolling upgrade from 0.8.0 before it replaces a pod, and its advice leads to a whole cluster', {
  skip: skip || isHistoryMissing(unsupportedRelease),
}, async t => {
  const operator = new Operator()
  t.after(() => operator.stop())
  await operator.start()
  await addRelease(operator, '0.8.0', unsupportedRelease)
  await operator.type(
    'helm install tidelog images/0.8.0/deploy/helm/tidelog --create-namespace --set image=tidelog:0.8.0 --wait',
    `kubectl get secret tidelog-generated-tls -o 'jsonpath={.data.ca\\.crt}' | base64 -d > ca.crt`,
  )
  await operator.write()
  const pods = await operator.pods()
  const toToday = `${upgrade} --set image=${image} --wait`
  await operator.isRefused(toToday, /tidelog-release/)
  assert.equal(await operator.pods(), pods)
  const said = await operator.type('kubectl logs job/tidelog-release')
  assert.match(said, /runs 0\.8\.0/)
  await operator.type(/kubectl .*/.exec(said)?.[0] as string, toToday)
  await operator.assertWhole()
})
