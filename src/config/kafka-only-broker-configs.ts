/**
 * Broker configs of Apache Kafka 4.4 that have no counterpart in tidelog, grouped by the reason. Operators who reuse a
 * Kafka broker's configuration bring some of them along. Those that only tune are accepted and shown, but have no
 * effect. Those that promise something (encryption, limits, custom code) are refused, so that an operator cannot rely
 * on a feature that is missing.
 */
import type { ConfigDefinition } from './topic-config-list.ts'

/** Config names, grouped by the reason why they have no effect. */
const unused: Readonly<Record<string, string>> = {
  'requests are handled by one event loop': `background.threads group.coordinator.background.threads
    group.coordinator.threads num.io.threads num.network.threads share.coordinator.threads`,
  'as in Kafka, a throttle is set while the broker runs, with kafka-configs': `follower.replication.throttled.rate
    leader.replication.throttled.rate replica.alter.log.dirs.io.max.bytes.per.second`,
  'the operating system chooses the size of socket buffers': `socket.listen.backlog.size socket.receive.buffer.bytes socket.send.buffer.bytes`,
  'the metadata has its own log': `metadata.log.dir
    metadata.log.max.record.bytes.between.snapshots metadata.log.max.snapshot.interval.ms metadata.log.segment.bytes
    metadata.log.segment.ms metadata.max.idle.interval.ms metadata.max.retention.bytes metadata.max.retention.ms`,
  'tidelog has its own protocols for membership, replication and leader election': `alter.log.dirs.replication.quota.window.num alter.log.dirs.replication.quota.window.size.seconds
    broker.heartbeat.interval.ms broker.session.timeout.ms controlled.shutdown.enable controller.listener.names
    controller.quorum.append.linger.ms controller.quorum.auto.join.enable controller.quorum.bootstrap.servers
    controller.quorum.election.backoff.max.ms controller.quorum.election.timeout.ms controller.quorum.fetch.max.bytes
    controller.quorum.fetch.snapshot.max.bytes controller.quorum.fetch.timeout.ms controller.quorum.request.timeout.ms
    controller.quorum.retry.backoff.ms controller.quorum.voters controller.socket.timeout.ms
    initial.broker.registration.timeout.ms inter.broker.listener.name leader.imbalance.check.interval.seconds
    num.replica.alter.log.dirs.threads num.replica.fetchers replica.fetch.backoff.ms replica.fetch.max.bytes
    replica.fetch.min.bytes replica.fetch.response.max.bytes replica.fetch.wait.max.ms
    replica.high.watermark.checkpoint.interval.ms replica.socket.receive.buffer.bytes replica.socket.timeout.ms
    replication.quota.window.num replication.quota.window.size.seconds request.timeout.ms
    sasl.mechanism.controller.protocol sasl.mechanism.inter.broker.protocol security.inter.broker.protocol
    socket.connection.setup.timeout.max.ms socket.connection.setup.timeout.ms`,
  'tidelog has its own limits for waiting requests and memory': `delete.records.purgatory.purge.interval.requests
    fetch.purgatory.purge.interval.requests group.coordinator.append.linger.ms group.coordinator.cached.buffer.max.bytes
    max.request.partition.size.limit offsets.load.buffer.size producer.purgatory.purge.interval.requests
    queued.max.request.bytes share.fetch.purgatory.purge.interval.requests`,
  'offsets are written like any other records': `offsets.commit.timeout.ms offsets.topic.compression.codec`,
  'every record is synced before it is acknowledged': `log.flush.offset.checkpoint.interval.ms log.flush.scheduler.interval.ms
    log.flush.start.offset.checkpoint.interval.ms`,
  'a disk failure stops the process': 'log.dir.failure.timeout.ms',
  'compaction runs in one worker, which yields to producers while it keeps up': `log.cleaner.io.buffer.load.factor
    log.cleaner.io.buffer.size log.cleaner.io.max.bytes.per.second log.cleaner.threads`,
  'metrics are served at /metrics': `kafka.metrics.polling.interval.secs metrics.num.samples metrics.recording.level
    metrics.sample.window.ms telemetry.max.bytes`,
  'share groups and streams groups have one assignor each': 'group.share.assignors group.streams.assignors',
  'streams groups have no warm-up tasks': 'group.streams.max.warmup.replicas group.streams.min.task.offset.interval.ms',
  'the broker stores no descriptions of topologies': 'group.streams.topology.description.plugin.class',
  'the group coordinator stores the state of share groups': `share.coordinator.append.linger.ms
    share.coordinator.cached.buffer.max.bytes share.coordinator.load.buffer.size
    share.coordinator.snapshot.update.records.per.snapshot share.coordinator.state.topic.compression.codec
    share.coordinator.state.topic.min.isr share.coordinator.state.topic.num.partitions
    share.coordinator.state.topic.replication.factor share.coordinator.state.topic.segment.bytes
    share.coordinator.write.timeout.ms`,
  'tiered storage is built in, and needs no plugins, thread pools or metadata topic': `follower.fetch.last.tiered.offset.enable
    remote.list.offsets.request.timeout.ms remote.log.index.file.cache.total.size.bytes
    remote.log.manager.copier.thread.pool.size remote.log.manager.copy.quota.window.num
    remote.log.manager.copy.quota.window.size.seconds remote.log.manager.expiration.thread.pool.size
    remote.log.manager.fetch.quota.window.num remote.log.manager.fetch.quota.window.size.seconds
    remote.log.manager.follower.thread.pool.size remote.log.manager.thread.pool.size
    remote.log.metadata.custom.metadata.max.bytes remote.log.metadata.manager.class.name
    remote.log.metadata.manager.class.path remote.log.metadata.manager.impl.prefix
    remote.log.metadata.manager.listener.name remote.log.reader.max.pending.tasks remote.log.reader.threads
    remote.log.storage.manager.class.name remote.log.storage.manager.class.path remote.log.storage.manager.impl.prefix`,
  'the transaction coordinator has no such intervals and buffers': `add.partitions.to.txn.retry.backoff.max.ms
    add.partitions.to.txn.retry.backoff.ms transaction.abort.timed.out.transaction.cleanup.interval.ms
    transaction.remove.expired.transaction.cleanup.interval.ms transaction.state.log.load.buffer.size`,
  'two-phase commit is not supported yet': 'transaction.two.phase.commit.enable',
}

/** Config names, grouped by the reason why they cannot be set. */
const refused: Readonly<Record<string, string>> = {
  'it is set with --data-dir DIR': 'log.dir',
  'it is generated at the first start': 'broker.id',
  'there is one data directory': 'cordoned.log.dirs',
  'all listeners start together': 'early.start.listeners',
  'these limits are not supported yet': 'max.connections.per.ip.overrides',
  'Java classes cannot be loaded': `alter.config.policy.class.name client.quota.callback.class config.providers
    create.topic.policy.class.name kafka.metrics.reporters metric.reporters principal.builder.class`,
  "tidelog's authentication does not use it": `delegation.token.expiry.check.interval.ms
    delegation.token.expiry.time.ms delegation.token.max.lifetime.ms delegation.token.secret.key
    sasl.client.callback.handler.class sasl.kerberos.kinit.cmd sasl.kerberos.min.time.before.relogin
    sasl.kerberos.principal.to.local.rules sasl.kerberos.service.name sasl.kerberos.ticket.renew.jitter
    sasl.kerberos.ticket.renew.window.factor sasl.login.callback.handler.class sasl.login.class
    sasl.login.connect.timeout.ms sasl.login.read.timeout.ms sasl.login.refresh.buffer.seconds
    sasl.login.refresh.min.period.seconds sasl.login.refresh.window.factor sasl.login.refresh.window.jitter
    sasl.login.retry.backoff.max.ms sasl.login.retry.backoff.ms sasl.oauthbearer.assertion.algorithm
    sasl.oauthbearer.assertion.claim.aud sasl.oauthbearer.assertion.claim.exp.seconds sasl.oauthbearer.assertion.claim.iss
    sasl.oauthbearer.assertion.claim.jti.include sasl.oauthbearer.assertion.claim.nbf.seconds
    sasl.oauthbearer.assertion.claim.sub sasl.oauthbearer.assertion.file sasl.oauthbearer.assertion.private.key.file
    sasl.oauthbearer.assertion.private.key.passphrase sasl.oauthbearer.assertion.template.file
    sasl.oauthbearer.client.credentials.client.id sasl.oauthbearer.client.credentials.client.secret
    sasl.oauthbearer.jwks.endpoint.refresh.ms sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms
    sasl.oauthbearer.jwks.endpoint.retry.backoff.ms sasl.oauthbearer.jwt.retriever.class
    sasl.oauthbearer.jwt.validator.class sasl.oauthbearer.scope sasl.oauthbearer.scope.claim.name
    sasl.oauthbearer.token.endpoint.url sasl.server.callback.handler.class
    sasl.server.max.receive.size`,
  'TLS uses OpenSSL and PEM files': `security.providers ssl.allow.dn.changes ssl.allow.san.changes
    ssl.cipher.suites ssl.endpoint.identification.algorithm ssl.engine.factory.class ssl.keymanager.algorithm
    ssl.keystore.password ssl.protocol ssl.provider ssl.secure.random.implementation ssl.trustmanager.algorithm
    ssl.truststore.password`,
}

export const kafkaOnlyBrokerConfigs: readonly ConfigDefinition[] = [
  ...rowsOf(unused, reason => ({ unused: reason })),
  ...rowsOf(refused, reason => ({ fixed: reason })),
]

function rowsOf(
  groups: Readonly<Record<string, string>>,
  effectOf: (reason: string) => Pick<ConfigDefinition, 'unused' | 'fixed'>,
): ConfigDefinition[] {
  return Object.entries(groups).flatMap(([reason, names]) =>
    names.split(/\s+/).map(name => {
      return { name, type: 'string', default: null, doc: 'A config of Apache Kafka.', ...effectOf(reason) } as const
    }),
  )
}
