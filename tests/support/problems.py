"""Waits for the problems that GET /v1/problems lists. A subject is "name" or "namespace/name"."""

from support.wait import until

INCIDENTS_MAX = 1000  # reference/incidents.md


def subject_of(problem):
    subject = problem["subject"]
    return "/".join(filter(None, (subject.get("namespace"), subject["name"])))


def _items(node, kind):
    """Also takes a node of net/lab.py."""
    if hasattr(node, "api"):
        return node.api.list(kind)
    status, body = node.call("GET", f"/v1/{kind}", timeout=60)
    assert status == 200, body
    return body["items"]


def problems(node, code=None, subject=None):
    return [problem for problem in _items(node, "problems")
            if code in (None, problem["code"]) and subject in (None, subject_of(problem))]


def await_problem(node, code, subject=None, says="", timeout=60, **fields):
    """Returns the problem once its message contains `says` and it has the given fields, such as severity or nodes."""
    def find():
        listed = problems(node)
        found = [problem for problem in listed
                 if problem["code"] == code and subject in (None, subject_of(problem)) and says in problem["message"]
                 and all(problem[key] == value for key, value in fields.items())]
        assert found, listed
        return found[0]

    return until(find, f"{node.name} lists {code} {subject or ''}", timeout)


def await_no_problem(node, code, subject=None, timeout=60):
    def is_gone():
        listed = problems(node, code, subject)
        assert not listed, listed
        return True

    until(is_gone, f"{node.name} no longer lists {code} {subject or ''}", timeout)


def await_only(node, *expected, timeout=60):
    """Waits until the warnings and critical problems are exactly these pairs of code and subject, or none."""
    def is_exact():
        listed = [problem for problem in problems(node) if problem["severity"] != "Notice"]
        assert sorted((problem["code"], subject_of(problem)) for problem in listed) == sorted(expected), listed
        return True

    until(is_exact, f"{node.name} lists only {expected}", timeout)


def all_incidents(node):
    """Without a limit, the API lists only the latest 100."""
    return _items(node, f"incidents?limit={INCIDENTS_MAX}")


def assert_no_incident(node, *excused, in_namespaces=True):
    """No incident has ever opened, except for these pairs of code and subject."""
    opened = [item for item in all_incidents(node) if (item["code"], subject_of(item)) not in excused
              and (in_namespaces or "namespace" not in item["subject"])]
    assert not opened, opened
