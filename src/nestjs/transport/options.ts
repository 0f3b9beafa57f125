/** The options that the server and the client share, and the connection that they describe. */
import { Logger } from '@nestjs/common'
import type { Deserializer, KafkaParserConfig, Serializer } from '@nestjs/microservices'
import { usageError } from '../../clients/shared/arguments.ts'
import { type ConnectOptions, connect, type Kafka } from '../../kafka.ts'

export interface TransportOptions {
  readonly client: ConnectOptions & { readonly brokers: string | readonly string[] }
  readonly serializer?: Serializer
  readonly deserializer?: Deserializer
  readonly parser?: KafkaParserConfig
}

export const transportOptionNames = ['client', 'serializer', 'deserializer', 'parser']

/** What takes the place of the options of Nest's transport for kafkajs. */
export const insteadOfKafkajs = {
  subscribe: "consumer.from: 'earliest' for fromBeginning, in a server",
  run: 'consumer.concurrency and consumer.order, in a server',
  producer: "client.compression and client.acks, and a message's partition for createPartitioner",
  send: 'client.compression and client.acks',
}

export function connectWith({ client }: TransportOptions, owner: string): Kafka {
  if (!client?.brokers) throw usageError(`${owner} needs the option client.brokers.`)
  const { brokers, ...options } = client
  const nest = new Logger(owner)
  // Nest shows all levels by default, and a line for each connection and retry would drown the others.
  const logger = { debug() {}, info: (line: string) => nest.log(line), warn: (line: string) => nest.error(line) }
  return connect(brokers, { logger, ...options })
}
