"""Run with `python3 -m unittest discover tests/bench/figures`."""

import io
import tempfile
import unittest
from contextlib import redirect_stdout
from pathlib import Path
from unittest.mock import patch
from xml.etree import ElementTree

import chart
import main
from pages import filled
from programs import Programs
from readers import ReadError, cell, extreme, phrase
from results import shown

OUTPUT = """| query | time | ratio |
|---|---|---|
| q1 | 3.5 ms, etcd 7 ms | 0.50x |
| q10 | FAILED | 2.00x |
mean 1.25x
"""


class Readers(unittest.TestCase):
    def test_figures_are_found(self) -> None:
        readers = [cell(r"q1 \|", 1), cell(r"q1 \|", 1, "etcd #"), extreme(max, r"q\d", 2), phrase("mean #x")]
        self.assertEqual([read(OUTPUT) for read in readers], [3.5, 7, 2, 1.25])

    def test_missing_ambiguous_and_failed_rows_are_errors(self) -> None:
        cells = [cell("q2", 1), cell("q1", 2), cell("q10", 1), cell("q10", 3)]
        for read in [*cells, extreme(min, r"q\d", 1), phrase("#x")]:
            self.assertRaises(ReadError, read, OUTPUT)


class Pages(unittest.TestCase):
    def test_a_ratio_has_its_range(self) -> None:
        self.assertEqual(shown([1.5, 0.994, 187], "x"), "1.50x (0.99–190)")
        self.assertEqual(shown([67543, 1, 70000], "/s"), "67,500/s")
        self.assertEqual([shown([value], " ms") for value in (0, 0.456, 9.99)], ["0 ms", "0.46 ms", "10 ms"])

    def test_only_the_regions_change(self) -> None:
        page = "a\n<!-- figures: one -->\nold\n<!-- end -->\nb\n"
        self.assertEqual(filled(page, {"one": "\\1 new\n"}), page.replace("old", "\\1 new"))
        self.assertRaises(ValueError, filled, page, {"one": "", "two": ""})

    def test_bars_begin_at_one_and_labels_stay_text(self) -> None:
        image = ElementTree.fromstring(chart.draw("title", {"<a> & b": [10, 10], "c": [0.1]}))
        self.assertIn("<a> & b", [shape.text for shape in image])
        _, faster, slower = (shape.attrib for shape in image if shape.tag.endswith("rect"))
        self.assertEqual(faster["width"], slower["width"])
        self.assertEqual(int(slower["x"]) + int(slower["width"]), int(faster["x"]))


class Measuring(unittest.TestCase):
    def test_a_failed_run_is_repeated_and_no_other(self) -> None:
        with tempfile.TemporaryDirectory() as name, redirect_stdout(io.StringIO()):
            folder = Path(name)
            commands = {"first": ["mktemp {folder}/ran-XXXX"], "second": ["cat {folder}/needed"]}
            with patch.object(main, "MEASUREMENTS", commands):
                self.assertRaises(SystemExit, main.measure, folder, Programs(folder))
                self.assertEqual([file.name for file in folder.glob("*.json")], ["first-1.json"])
                (folder / "needed").touch()
                main.measure(folder, Programs(folder))
            self.assertEqual(len(list(folder.glob("ran-*"))), main.RUNS)
            self.assertEqual(len(list(folder.glob("second-*.json"))), main.RUNS)

    def test_a_run_without_its_figures_is_not_kept(self) -> None:
        with tempfile.TemporaryDirectory() as name, redirect_stdout(io.StringIO()):
            folder = Path(name)
            with patch.object(main, "MEASUREMENTS", {"etcd": ["echo nothing"]}):
                self.assertRaisesRegex(SystemExit, "A figure is missing", main.measure, folder, Programs(folder))
            self.assertEqual(list(folder.iterdir()), [])
