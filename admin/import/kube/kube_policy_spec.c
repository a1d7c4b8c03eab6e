/*
 * Reads the fields of a Policy.
 */

/* The targets decide these, or they would reach beyond them. proto/generate.py reads this list. */
const char refused_fields[] =
    "spec.route.tls.termination spec.route.tls.certificate spec.route.tls.insecure "
    "spec.route.tls.redirectStatus spec.route.tls.redirectPort spec.route.tls.destinationCa "
    "spec.route.tls.serverName spec.route.tls.verify spec.route.tls.connectionGroup "
    "spec.backend.endpoints spec.backend.endpointOrder spec.backend.allowNamespaces "
    "spec.backend.denyLocalAddresses spec.backend.wafOnly";
