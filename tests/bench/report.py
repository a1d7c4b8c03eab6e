#!/usr/bin/python3
"""Reports each cell's CPU, rate and latency as ratios to the best peer.

    tests/bench/report.py RESULTS.json CHART.svg

prints the results of `run.py --json` as Markdown tables and draws their chart.
"""

import argparse
import json
import sys

import figures

FIGURES = {"cost": "CPU", "rate": "rate", "p50": "p50", "p99": "p99"}


def target(result):
    """Returns the text of a cell's target and whether the cell meets it."""
    judged, goal = result["judged"], result["goal"]
    ratio = round(figures.median(result["over_peer"][judged]), 2)
    if judged == "rate":
        return f"rate at least {goal:.2f}", ratio >= goal
    return f"{FIGURES[judged]} at most {goal:.2f}", ratio <= goal


def cell(out, name, rounds, goal, judged="cost", unit="request"):
    """Prints and stores the figures of one cell, and returns its row for section()."""
    noisy = " (noisy)" if rounds.noisy else ""
    out.detail(name + noisy, ["router", f"CPU us/{unit}", f"{unit}s/s", "p50 us", "p99 us", "errors"],
               [[router, f"{rounds.median(router, 'cost') / 1000:.2f}",
                 *(f"{rounds.median(router, key):.0f}" for key in ("rate", "p50", "p99")),
                 rounds.total(router, "errors")] for router in rounds.names])
    out.note("CPU over each: " + ", ".join(
        f"{other} {figures.median(rounds.ratios_to(other, 'cost')):.2f}" for other in rounds.names if other != "skein"))
    if "baseline" in rounds.names:
        out.note("over the baseline: " + ", ".join(
            f"{label} {figures.spread(rounds.ratios_to('baseline', key))}" for key, label in FIGURES.items()))
    result = {"over_peer": {key: rounds.ratios(key) for key in FIGURES}, "goal": goal, "judged": judged,
              "noisy": rounds.noisy, "rejected": rounds.rejected, "runs": rounds.runs}
    if "floor" in rounds.names:
        result["floor"] = rounds.ratios_to(rounds.best_peer(judged), judged, "floor")
        out.note(f"{FIGURES[judged]} of the floor over the best peer: {figures.spread(result['floor'])}")
    out.data(name, result)
    text, met = target(result)
    return [name, *map(figures.spread, result["over_peer"].values()), text, ("met" if met else "MISSED") + noisy,
            rounds.total("skein", "errors"), rounds.count()]


def section(out, title, rows):
    out.section(f"{title}: Skein over the best peer, median [quartiles]",
                ["cell", *FIGURES.values(), "target", "result", "errors", "rounds"], rows)


def markdown_row(*cells: object) -> str:
    return "| " + " | ".join(map(str, cells)) + " |"


def markdown(cells):
    """Two tables: the ratios to the best peer, and Skein's own figures."""
    yield markdown_row("Scenario", "CPU", "Rate", "p50", "p99", "Main figure", "Its 95% interval", "Bare relay")
    yield markdown_row(*["---"] * 8)
    for name, result in cells.items():
        ratios = (f"{figures.median(result['over_peer'][key]):.2f}" for key in FIGURES)
        floor = f"{figures.median(result['floor']):.2f}" if "floor" in result else ""
        low, high = figures.interval(result["over_peer"][result["judged"]])
        yield markdown_row(name + (" (noisy)" if result["noisy"] else ""), *ratios, FIGURES[result["judged"]],
                           f"{low:.2f} to {high:.2f}", floor)
    yield ""
    yield markdown_row("Scenario", "CPU, us", "Requests/s", "p50, ms", "p99, ms", "Rounds")
    yield markdown_row(*["---"] * 6)
    for name, result in cells.items():
        runs = result["runs"]["skein"]
        cost, rate, p50, p99 = (figures.median([run[key] for run in runs]) for key in FIGURES)
        yield markdown_row(name, f"{cost / 1000:.0f}", f"{float(f'{rate:.3g}'):,.0f}", f"{p50 / 1000:.2f}",
                           f"{p99 / 1000:.2f}", len(runs))


def chart(cells):
    """One panel per figure. A bar is the median, cut off at 1.5; the vertical line is the best peer."""
    panels = {"cost": "CPU (lower is better)", "rate": "Rate (higher is better)", "p99": "p99 (lower is better)"}
    unit, bottom = 110, 34 + 20 * len(cells)
    yield (f'<svg xmlns="http://www.w3.org/2000/svg" width="850" height="{bottom + 24}" '
           'font-family="sans-serif" font-size="12"><rect width="100%" height="100%" fill="#fff"/>')
    for row, name in enumerate(cells):
        yield f'<text x="8" y="{46 + 20 * row}">{name}</text>'
    for column, (key, title) in enumerate(panels.items()):
        x = 230 + 215 * column
        yield f'<text x="{x}" y="20" font-weight="bold">{title}</text>'
        for row, result in enumerate(cells.values()):
            ratio, y = round(figures.median(result["over_peer"][key]), 2), 35 + 20 * row
            color = "#2166ac" if (ratio >= 1 if key == "rate" else ratio <= 1) else "#e08214"
            yield (f'<rect x="{x}" y="{y}" width="{min(ratio, 1.5) * unit:.0f}" height="14" fill="{color}"/>'
                   f'<text x="{x - 32}" y="{y + 11}">{ratio:.2f}</text>')
        yield (f'<path d="M{x + unit} 30V{bottom}" stroke="#000"/>'
               f'<text x="{x + unit}" y="{bottom + 14}" text-anchor="middle">best peer = 1</text>')
    yield "</svg>\n"


def main(results, svg):
    try:
        with open(results, encoding="ascii") as file:
            cells = {name: result for name, result in json.load(file).items() if "over_peer" in result}
    except (OSError, ValueError) as error:
        sys.exit(f"cannot read the results in {results}: {error}")
    print("\n".join(markdown(cells)))
    with open(svg, "w", encoding="ascii") as file:
        file.write("\n".join(chart({name: result for name, result in cells.items() if "nginx" in result["runs"]})))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("results")
    parser.add_argument("svg")
    main(**vars(parser.parse_args()))
