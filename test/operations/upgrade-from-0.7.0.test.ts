/** Rolling upgrades from release 0.7.0, and downgrades to it. */
import { describeUpgradeWithFeatures } from './upgrade-features.ts'
import { describeUpgradeUnderLoad } from './upgrade-under-load.ts'

describeUpgradeWithFeatures('f258459', 16)
describeUpgradeUnderLoad('f258459')
