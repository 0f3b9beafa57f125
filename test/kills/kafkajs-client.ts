import { Kafka, logLevel } from 'kafkajs'

/** A kafkajs client for a cluster under faults. It retries each request `retries` times, about three times a second. */
export function kafkajsClient(address: string, clientId: string, retries = 20): Kafka {
  const brokers = address.split(',')
  return new Kafka({
    brokers,
    clientId,
    logLevel: logLevel.NOTHING,
    connectionTimeout: 2_000,
    requestTimeout: 10_000,
    // kafkajs tries the bootstrap servers in order, and spends one retry on each that has left the cluster.
    retry: { initialRetryTime: 50, maxRetryTime: 300, retries: Math.max(retries, brokers.length) },
  })
}
