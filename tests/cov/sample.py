"""Builds the small program that test_cov.py measures, with the folder layout of CMake."""

import shutil
import subprocess
from pathlib import Path

FOLDER = Path(__file__).resolve().parents[2] / "build/cov-sample"
SOURCES = {
    "store/main.c": "int half(int n);\nint main(void)\n{\n    return half(0);\n}\n",
    "store/half.c": "int half(int n)\n{\n    if (n > 0) {\n        n *= 2;\n    }\n    return n;\n}\n",
    "store/table.c": "const int table[] = {1, 2};\n",
    "proto/unused.c": "int unused(void)\n{\n    return 1;\n}\n",
}


def main():
    shutil.rmtree(FOLDER, ignore_errors=True)
    build = FOLDER / "build"
    objects = []
    for path, text in SOURCES.items():
        unit, name = path.split("/")
        objects.append(build / unit / "CMakeFiles/unit.dir" / f"{name}.o")
        objects[-1].parent.mkdir(parents=True, exist_ok=True)
        (FOLDER / unit).mkdir(exist_ok=True)
        (FOLDER / path).write_text(text)
        subprocess.run(["gcc", "--coverage", "-c", FOLDER / path, "-o", objects[-1]], cwd=build, check=True)
    subprocess.run(["gcc", "--coverage", *objects[:3], "-o", build / "program"], check=True)


if __name__ == "__main__":
    main()
