/*
 * The labels and annotations by which the Kubernetes controller and imports mark their objects.
 */
#ifndef SKEIN_PROTO_MANAGED_H
#define SKEIN_PROTO_MANAGED_H

#define OWNER_LABEL        "skein.dev/managed-by" /* the router name */
#define SOURCE_ANNOTATION  "skein.dev/source"     /* KIND/NAMESPACE/NAME */
#define SERVICE_ANNOTATION "skein.dev/service"    /* of a Backend: the name of its Service */

/* The value of OWNER_LABEL on the objects of `skeinctl docker`. */
#define DOCKER_OWNER "skeinctl-docker"
/* With a number from 1, on its Backend or on the controller's Route: "CODE SUBJECT MESSAGE". */
#define PROBLEM_ANNOTATION "problem.skein.dev/"

/* A label with the name of the import. An import without a name sets it as an annotation. */
#define IMPORT_LABEL     "skein.dev/import"
#define NEEDS_ANNOTATION "skein.dev/needs-settings" /* GROUP.FIELD=LEAST, separated by commas */

/* An import that lacks something. The value is a prefix and a hash of the causes. */
#define INCOMPLETE_ANNOTATION   "skein.dev/incomplete"
#define INCOMPLETE_ERRORS       "errors-"
#define INCOMPLETE_CERTIFICATES "certificates-"

/* Marks Settings or a Namespace into which an upgrade has written trust; see kept_trust.h. */
#define UPGRADE_ANNOTATION "skein.dev/kept-from"

/* In the Content-Type of an apply that has only a part of a manifest. Older nodes ignore it. */
#define PART_PARAMETER "; part=true"

/* Marks a Route that only keeps requests from wildcards. It gives no tenure. */
#define KUBE_NO_CLAIM_ANNOTATION "skein.dev/no-claim"

/* Marks a Route on a host that another namespace owns. */
#define KUBE_GUEST_ANNOTATION "skein.dev/guest"

/* The standing of a namespace on a host. */
enum kube_tenure { KUBE_NEWCOMER, KUBE_GUEST, KUBE_OWNER };

/* The reason for a refusal that an upgrade of the nodes will end. It changes no status. */
#define KUBE_UPGRADE_PENDING "UpgradePending"

#endif
