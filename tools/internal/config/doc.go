// Package config groups the packages that help to configure services.
//
//   - configerror explains a misspelt key or a syntax error.
//   - configkeys describes each key, for the manual and the example files.
//   - fileaccess finds out why a service cannot read a file, and corrects it.
//   - devparams has the fixed sizes and names of a dev cluster.
//   - upgradesteps names what a store of version 6 needs before its upgrade.
//
// Package tools/settings reads and checks the configuration files.
package config
