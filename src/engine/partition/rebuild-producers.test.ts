import { test } from 'node:test'
import { timedCluster } from '../../broker/testing/timed-cluster.ts'
import { Producers } from '../../broker/testing/transactional-producers.ts'
import { isUploaded } from '../../chain/segment.ts'
import { SealFile, writeSealFile } from '../../log/segments/seal-file.ts'
import { MemoryStore } from '../tiering/testing/tiering.ts'

const unknown = { producers: [], aborted: [], producersAtBase: null, knowsProducers: false }

for (const isTiered of [false, true]) {
  const source = isTiered ? 'the object store' : 'other nodes'
  test(`a new leader rebuilds the producer state from ${source} when no replica knows it`, async () => {
    const set = { 'remote.log.manager.task.interval.ms': '100' }
    await using all = await timedCluster(3, isTiered ? { store: new MemoryStore(), set } : {})
    // Each segment lies on another node, so none can replay the one before its own.
    await all.create(1, { 'tidelog.segment.writer': 'rotate', 'remote.storage.enable': String(isTiered) })
    const partition = () => all.partition(all.leader())
    const knowsProducers = () => all.leader() > 0 && partition().lastStableOffset !== null
    const producers = new Producers()
    for (const producerId of [1, 2, 3]) {
      await producers.write(partition, producerId)
      if (producerId === 2) await producers.end(partition, 1, false)
      await all.seal()
      await all.until('the next leader is ready', () => knowsProducers() && all.chain().length === producerId + 1)
    }
    const sealed = (id: number) => all.partition(id).log.replicas.filter(({ end }) => end !== null)
    await all.until('all are flushed', () => [1, 2, 3].flatMap(sealed).every(({ isFlushed }) => isFlushed))
    if (isTiered) await all.until('all are uploaded', () => all.chain().slice(0, -1).every(isUploaded))

    for (const id of [1, 2, 3]) {
      const { descriptors } = all.partition(id).log.logManager
      for (const replica of sealed(id)) {
        const { body } = await SealFile.open(replica.sealPath, descriptors)
        await writeSealFile(all.cluster.node(id).disk, replica.sealPath, { ...body, ...unknown }, [])
      }
      await all.cluster.stop(id)
      await all.cluster.restart(id)
      await all.until('it has a leader', knowsProducers)
    }
    const former = all.leader()
    all.cluster.node(former).engine.node.partitions.roll(partition(), 'size')
    await all.until('another leader knows the producers', () => all.leader() !== former && knowsProducers())
    await producers.check(all.cluster.node(all.leader()), partition())
    for (const producerId of [2, 3]) await producers.end(partition, producerId, producerId === 2)
    await producers.check(all.cluster.node(all.leader()), partition())
  })
}
