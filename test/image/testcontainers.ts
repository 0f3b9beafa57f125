/**
 * How the Kafka modules of Testcontainers start a container: their variables, the steps of the script that they copy into
 * it, and the line of the log that they wait for. Each has a listener on port 9093.
 */
const common = {
  KAFKA_LISTENERS: 'PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092',
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: 'BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT',
  KAFKA_INTER_BROKER_LISTENER_NAME: 'BROKER',
  KAFKA_BROKER_ID: '1',
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: '1',
  KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: '1',
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: '1',
  KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: '9223372036854775807',
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: '0',
}
const kraft = {
  ...common,
  KAFKA_LISTENERS: `${common.KAFKA_LISTENERS},CONTROLLER://0.0.0.0:9094`,
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: `${common.KAFKA_LISTENER_SECURITY_PROTOCOL_MAP},CONTROLLER:PLAINTEXT`,
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: '1',
  KAFKA_NODE_ID: '1',
  KAFKA_PROCESS_ROLES: 'broker,controller',
  KAFKA_CONTROLLER_LISTENER_NAMES: 'CONTROLLER',
  KAFKA_CONTROLLER_QUORUM_VOTERS: '1@localhost:9094',
  CLUSTER_ID: 'MTIzNDU2Nzg5MDEyMzQ1Ng',
}
const scripts = '/etc/confluent/docker'
const advertise = 'export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9093,BROKER://localhost:9092'
const edit = [
  `sed -i /KAFKA_ZOOKEEPER_CONNECT/d ${scripts}/configure`,
  `echo kafka-storage format >>${scripts}/configure`,
  `echo >${scripts}/ensure`,
]
const zooKeeper = [
  'echo clientPort=2181 >zookeeper.properties',
  'zookeeper-server-start zookeeper.properties',
  'export KAFKA_ZOOKEEPER_CONNECT=localhost:2181',
]
const launch = [advertise, `. ${scripts}/bash-config`, `${scripts}/configure`, `${scripts}/launch`]
const running = 'Transitioning from RECOVERY to RUNNING'

export const modules = {
  Java: {
    variables: { ...kraft, KAFKA_LISTENERS: 'PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094' },
    starter: [
      'set -e',
      'export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092,BROKER://localhost:9093',
      '/etc/kafka/docker/run',
    ],
    awaited: running,
  },
  Go: {
    variables: { ...kraft, KAFKA_REST_BOOTSTRAP_SERVERS: kraft.KAFKA_LISTENERS },
    starter: ['set -e', ...edit, ...launch],
    awaited: running,
  },
  Python: {
    variables: common,
    starter: ['set -e', ...zooKeeper, ...launch],
    awaited: '\\[KafkaServer id=[0-9]+\\] started',
  },
  'Python with KRaft': { variables: kraft, starter: ['set -e', ...edit, ...launch], awaited: 'Kafka Server started' },
  // This module waits for the port.
  'Node.js': {
    variables: { ...kraft, KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE: 'false' },
    starter: [advertise, `${scripts}/run`],
    awaited: 'tidelog ready',
  },
}
