// The scenarios share one environment. The last ones kill its nodes.
import "./scenarios/editor";
import "./scenarios/live";
import "./scenarios/pages";
import "./scenarios/problems";
import "./scenarios/access";
import "./scenarios/failures";
