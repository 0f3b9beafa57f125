/**
 * What a configuration of Kafka's means here. Most of its names are broker configs of ours, too. Some name what this broker is told
 * in another way, and some describe a cluster that there is not: whoever brings the file along has neither to delete.
 */
import type { Findings, GivenSetting } from './given-setting.ts'

/** They describe Kafka's own processes; the last ones are of Kafka 3 and of Confluent's. */
const ofKafkaOnly = new RegExp(
  '^(broker\\.id|broker\\.id\\.generation\\.enable|reserved\\.broker\\.max\\.id|process\\.roles' +
    '|early\\.start\\.listeners|cluster\\.id|metric\\.reporters|kafka\\.metrics\\.reporters' +
    '|inter\\.broker\\.protocol\\.version|log\\.message\\.format\\.version|(zookeeper|confluent)\\..+)$',
)

/** The settings without those that only Kafka has, which are added to `ignored`. */
export function fromKafka(settings: readonly GivenSetting[], findings: Findings, ignored: string[]): GivenSetting[] {
  const textOf = (name: string) => settings.findLast(setting => setting.name === name)?.text
  const isGiven = (name: string) => textOf(name) !== undefined
  return settings.flatMap((setting): GivenSetting[] => {
    const { name, text, place } = setting
    if (ofKafkaOnly.test(name)) {
      ignored.push(name)
      return []
    }
    switch (name) {
      case 'log.dir':
      case 'log.dirs':
        findings.warnings.push(
          `${place}: not used; this broker keeps its data in --data-dir${text.includes(',') ? ', which can be repeated for several disks' : ''}`,
        )
        return []
      case 'node.id':
        return isGiven('node-id') ? [] : [{ name: 'node-id', text, place, isKafkas: true }]
      case 'controller.quorum.voters':
        // One voter is this node itself.
        if (!text.includes(',')) ignored.push(name)
        return isGiven('peers') || !text.includes(',') ? [] : [{ name: 'peers', text, place, isKafkas: true }]
      default:
        return [setting]
    }
  })
}
