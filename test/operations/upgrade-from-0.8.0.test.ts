/** Rolling upgrades from release 0.8.0, and downgrades to it. */
import { describeUpgradeWithFeatures } from './upgrade-features.ts'
import { describeUpgradeUnderLoad } from './upgrade-under-load.ts'

describeUpgradeWithFeatures('715c0d3', 17)
describeUpgradeUnderLoad('715c0d3')
