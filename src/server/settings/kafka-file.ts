/**
 * Translates a Kafka configuration. Most of its names are broker configs in tidelog too. Some correspond to tidelog's
 * options, and some describe Kafka components that do not exist here. Users can bring their file without deleting
 * either kind.
 */
import type { GivenSetting } from './given-setting.ts'

/** Configs that concern only Kafka's own processes. The last ones are from Kafka 3 and from Confluent. */
const ofKafkaOnly = new RegExp(
  '^(broker\\.id|broker\\.id\\.generation\\.enable|reserved\\.broker\\.max\\.id|process\\.roles' +
    '|early\\.start\\.listeners|cluster\\.id|metric\\.reporters|kafka\\.metrics\\.reporters' +
    '|inter\\.broker\\.protocol\\.version|log\\.message\\.format\\.version|(zookeeper|confluent)\\..+)$',
)

/** Returns the settings without those that only Kafka has, whose names are added to `ignored`. */
export function fromKafka(settings: readonly GivenSetting[], ignored: string[]): GivenSetting[] {
  const textOf = (name: string) => settings.findLast(setting => setting.name === name)?.text
  const isGiven = (name: string) => textOf(name) !== undefined
  return settings.flatMap((setting): GivenSetting[] => {
    const { name, text, place } = setting
    if (ofKafkaOnly.test(name)) {
      ignored.push(name)
      return []
    }
    switch (name) {
      case 'node.id':
        return isGiven('node-id') ? [] : [{ name: 'node-id', text, place, isKafkas: true }]
      case 'controller.quorum.voters':
        // A single voter is this node itself, which is then standalone.
        if (!text.includes(',')) ignored.push(name)
        return isGiven('peers') || !text.includes(',') ? [] : [{ name: 'peers', text, place, isKafkas: true }]
      default:
        return [setting]
    }
  })
}
