"""tests/fuzz/focus.py chooses a bounded amount of changed code, and keep.py a bounded corpus."""

import hashlib
import subprocess

import pytest

from fuzz import focus, keep


@pytest.fixture
def commit(tmp_path):
    """Commits new files to a repository in tmp_path."""
    def git(*words):
        return subprocess.check_output(["git", "-c", "user.name=a", "-c", "user.email=a@example.com", *words],
                                       cwd=tmp_path, text=True)

    def add(*names):
        for name in names:
            (tmp_path / name).write_text(name)
        git("add", *names)
        git("commit", "--no-gpg-sign", "-m", "change")
        return git("rev-parse", "HEAD")

    git("init", "-q")
    (tmp_path / "tests/lint").mkdir(parents=True)
    return add


def test_the_latest_changes_come_first(tmp_path, commit):
    base = tmp_path / "tests/lint/base.txt"
    base.write_text(commit("unchanged.c", "declared.c", "edited.c"))
    commit("earlier.c", "notes.md")
    commit("declared.h", "only_header.h")
    (tmp_path / "edited.c").write_text("new")
    (tmp_path / "untracked.c").touch()
    expected = ["edited.c", "untracked.c", "declared.c", "earlier.c"]
    assert focus.changed_sources(tmp_path) == expected
    base.write_text("0123abcd")
    assert focus.changed_sources(tmp_path) == [*expected, "unchanged.c"]


def test_without_changes_the_stateful_target_runs():
    assert focus.choose([], lambda *_: True) == {focus.STATEFUL: focus.STATEFUL_FILES}
    assert all((focus.TOP / path).exists() for path in focus.STATEFUL_FILES)


def test_a_file_goes_to_the_closest_targets_that_link_it():
    source = "node/vip/links/neigh_frame.c"
    assert focus.targets_of(source)[0] == "neigh"
    chosen = focus.choose([source], lambda target, _: target in ("neigh", "vip_beat", "json"))
    assert {target for target, own in chosen.items() if source in own} == {"neigh", "vip_beat"}


def test_a_change_of_everything_stays_within_the_limits():
    sources = sorted(str(path.relative_to(focus.TOP)) for path in focus.TOP.glob("node/**/*.c"))[::5]
    chosen = focus.choose(sources, lambda *_: True)
    assert len(chosen) == focus.TARGETS_MAX
    assert len(set().union(*chosen.values()) - set(focus.STATEFUL_FILES)) == focus.FILES_MAX


def test_a_merge_keeps_named_files_and_inputs_that_add_edges(tmp_path):
    corpus, found = tmp_path / "corpus", tmp_path / "found"
    files = {corpus / "seed": (b"seed", {1}), corpus / "regression": (b"same", {1}),
             corpus / ("a" * 40): (b"superseded", {2}), corpus / ("b" * 40): (b"still useful", {4}),
             found / "wide": (b"wide", {2, 3}), found / "nothing": (b"nothing new", {1}),
             found / "large": (bytes(keep.KEPT_BYTES_MAX + 1), {5, 6, 7})}
    for path, (content, _) in files.items():
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content)
    keep.merge(corpus, {path: edges for path, (_, edges) in files.items()})
    assert {path.name: path.read_bytes() for path in corpus.iterdir()} == {
        "seed": b"seed", "regression": b"same",
        **{hashlib.sha1(content).hexdigest(): content for content in (b"wide", b"still useful")}}


def test_a_merge_stops_at_its_limits():
    candidates = {b"%04d" % edge: {edge} for edge in range(100)}
    assert len(keep.select(candidates, set(), 1000)[0]) == keep.KEPT_FILES_MAX
    assert len(keep.select(candidates, set(), 11)[0]) == 2
