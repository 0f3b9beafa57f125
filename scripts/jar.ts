/**
 * Packs the jar: the classes of `languages/java/`, and a broker for each platform. One jar has all platforms, because
 * Maven and Gradle have no common way to choose a dependency by platform (decision 161).
 */
import { hash } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type BrokerFiles, type Files, filesIn, zipOf } from './broker-files.ts'

const { version, license } = JSON.parse(readFileSync(join(import.meta.dirname, '../package.json'), 'utf8'))

/** It has no dependencies, so that the versions of JUnit and Spring stay those of the user's project. */
const pom = `<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>tidelog</groupId>
  <artifactId>tidelog-junit</artifactId>
  <version>${version}</version>
  <name>tidelog for JUnit and Spring</name>
  <description>A Kafka-compatible broker for tests, which needs neither Docker nor Node.js</description>
  <licenses>
    <license>
      <name>${license}</name>
      <comments>The jar's folder META-INF/licenses has the licences of all that it bundles.</comments>
    </license>
  </licenses>
</project>
`

/** The jar's entries for a platform. `BrokerFiles.java` reads them. */
export function jarEntries(platform: string, { files, licenses }: BrokerFiles): Files {
  const digests = [...files].map(([name, bytes]) => `${hash('sha256', bytes)} ${name}`)
  const folder = `${version}-${platform}-${hash('sha256', digests.join('\n')).slice(0, 16)}`
  const index = [folder, ...[...files].map(([name, bytes]) => `${bytes.length} ${name}`)]
  return new Map([
    // A zip file within the jar keeps thousands of entries from the tools that scan a class path.
    [`tidelog/junit/brokers/${platform}.zip`, zipOf(files)],
    [`tidelog/junit/brokers/${platform}.index`, Buffer.from(`${index.join('\n')}\n`)],
    ...[...licenses].map(([name, bytes]) => [`META-INF/licenses/${platform}/${name}`, bytes] as const),
  ])
}

export function packJar(classes: string, brokers: readonly Files[], target: string): void {
  const manifest = `Manifest-Version: 1.0\nAutomatic-Module-Name: tidelog.junit\nImplementation-Version: ${version}\n`
  const files = new Map([
    ['META-INF/MANIFEST.MF', Buffer.from(manifest)],
    ['META-INF/maven/tidelog/tidelog-junit/pom.xml', Buffer.from(pom)],
    ...[...filesIn(classes, ['**'])].map(([name, path]) => [name, readFileSync(path)] as const),
    ...brokers.flatMap(entries => [...entries]),
  ])
  writeFileSync(join(target, `tidelog-junit-${version}.jar`), zipOf(files))
  writeFileSync(join(target, `tidelog-junit-${version}.pom`), pom)
}
