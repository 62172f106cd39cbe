// Package python has the tests of the clients that are written in Python. They run the command
// tools/clients against a development cluster.
//
// They take as long as all other clients together, so with them the tests of tools/clients
// would come near the limit of five minutes for one package.
package python
