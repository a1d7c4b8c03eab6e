"""Users who are limited to one namespace."""


def tenant_headers(node, namespace):
    """Creates an editor token with the name of the namespace, and returns the headers that present it."""
    token = {"metadata": {"name": namespace}, "spec": {"role": "Editor", "namespace": namespace}}
    return {"Authorization": "Bearer " + node.api.write("POST", "/v1/tokens", token, expect=201).json()["secret"]}
